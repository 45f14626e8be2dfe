package Cairn::Lint;

# The rules of the architecture, for t/source/001_lint.t. Each rule takes a tree, which is a checkout and
# its build directory, and returns one message for each violation. The rules read mk/layers.mk, the
# sources' #include lines and the objects' symbols.
use strict;
use warnings;
use File::Find qw(find);

# The only files that may include a library's header.
my %OWNER = (
    'uv.h'              => qr{^src/env/env_uv\w*\.[ch]$},
    'lmdb.h'            => qr{^src/store/(?:\w+/)?store\w*\.[ch]$},
    'nghttp2/nghttp2.h' => qr{^src/door/http/http2\w*\.c$},
    'http_parser.h'     => qr{^src/door/http/http1_head\.c$},
    'llhttp.h'          => qr{^src/door/http/http1_head\.c$},
    'openssl/ssl.h'     => qr{^src/wire/tls\.c$},
);

# Clocks, random numbers, threads, sockets and files. LMDB does its own I/O.
my $OUTSIDE = qr/^(?:clock_gettime|gettimeofday|time|rand|random|srand|getrandom|pthread_create|
    socket|connect|accept|bind|open|openat|fopen|read|pread|write|pwrite|fsync|fdatasync|getenv|
    secure_getenv|usleep|sleep|nanosleep|epoll_wait|poll|select)$/x;
my @MAY_REACH_OUTSIDE = ('src/base/check.c',
    map {"src/client/transport/$_.c"} qw(sockets credentials token_file resolver wall_clock));

# What else the mount must leave to fuse/sys/, which the simulator replaces.
my $HOST = qr/^(?:pthread_\w+|arc4random\w*|v?syslog|v?f?printf|f?puts|perror|getpid|gete?[ug]id|
    gethostname|uname|sysconf|sysinfo|kill|eventfd|close|opendir|readlink|[fl]?stat|statx|mkstemp|
    ftruncate|unlink|mmap|syscall|fuse_session_\w+|fuse_lowlevel_notify_\w+)$/x;

# From the lowest to the highest.
my @MOUNT_LAYERS = qw(sys op inode names lock file ops past);

sub new {
    my ($class, $root, $build) = @_;
    my $self = bless { root => $root, build => $build, sources => [] }, $class;
    for ($self->lines('mk/layers.mk')) {
        my ($kind, $name, $words) = m{^(SEES|SIBLINGS|CLIENT_HEADERS)_([\w/]+)\s*:=(.*)} or next;
        $self->{$kind}{$name} = { map { $_ => 1 } split ' ', $words };
    }
    find({ no_chdir => 1, wanted => sub { push @{ $self->{sources} }, substr $_, length "$root/" if /\.(?:[ch]|def)$/ } },
        grep {-d} map {"$root/$_"} qw(src fuse pgext));
    return $self;
}

sub lines {
    my ($self, $file) = @_;
    open my $in, '<', "$self->{root}/$file" or die "$file: $!";
    return <$in>;
}

sub sources {
    my ($self, $pattern) = @_;
    return grep {/$pattern/} sort @{ $self->{sources} };
}

sub layer_of { my ($file) = @_; return $file =~ m{^(?:src/)?([^/]+)} ? $1 : die "no layer: $file" }

# Each #include as { file, layer, header, is_system, where }.
sub includes {
    my ($self) = @_;
    return @{ $self->{includes} //= [ map {
        my ($file, $number) = ($_, 0);
        map {
            $number++;
            my ($quote, $header) = /^\s*#\s*include\s*(["<])([^">]+)/;
            defined $header
                ? { file => $file, layer => layer_of($file), header => $header,
                    is_system => $quote eq '<', where => "$file:$number includes $header" }
                : ();
        } $self->lines($file);
    } $self->sources(qr/\.[ch]$/) ] };
}

# The output of a tool for a source's object. A missing object would hide a violation.
sub inspect {
    my ($self, $source, @tool) = @_;
    my $object = "$self->{build}/obj/" . $source =~ s/\.c$/.o/r;
    return @{ $self->{output}{"@tool $object"} //= do {
        open my $output, '-|', @tool, $object or die "$tool[0]: $!";
        my @lines = <$output>;
        close $output or die "cannot read $object: run make first\n";
        \@lines;
    } };
}

# The global symbols that a source's object uses (U) or defines (any other letter).
sub symbols {
    my ($self, $source, $kinds) = @_;
    return map { /\b($kinds) (\w+)(?:\@.*)?$/ ? $2 : () } $self->inspect($source, 'nm', '-g');
}

# The functions that it calls, without the affixes that glibc adds, as in __pread64_chk.
sub calls {
    my ($self, $source) = @_;
    return map { s/^(?:__)?(\w+?)(?:64)?(?:_chk|_2)?$/$1/r } $self->symbols($source, 'U');
}

my $MOUNT_CORE = qr{^fuse/(?!sys/)\w+/.*\.c$};

our %RULES = (
    'mk/layers.mk names every layer' => sub {
        my ($tree) = @_;
        return map {"$_ is in no layer"}
            grep { !m{^src/tbl/} && !$tree->{SEES}{ layer_of($_) } } $tree->sources(qr/./);
    },

    'a layer includes only the layers that it may' => sub {
        my ($tree) = @_;
        return map { $_->{where} } grep {
            my ($target) = $_->{header} =~ m{^(\w+)/};
            $target && ($tree->{SEES}{$target} || $target eq 'tbl') && $target ne $_->{layer}
                && !($tree->{SEES}{ $_->{layer} } // {})->{$target};
        } $tree->includes;
    },

    'no include has a relative path' => sub {
        my ($tree) = @_;
        return map { $_->{where} } grep { $_->{header} =~ m{(?:^|/)\.\./} } $tree->includes;
    },

    'an interface includes only its headers of the client library' => sub {
        my ($tree) = @_;
        return map { $_->{where} } grep {
            my $allowed = $tree->{CLIENT_HEADERS}{ $_->{layer} };
            my ($header) = $_->{header} =~ m{^client/(.*)};
            $allowed && $header && !$allowed->{$header};
        } $tree->includes;
    },

    'each header that is allowed by name is still needed' => sub {
        my ($tree) = @_;
        my %is_used = map { ("$_->{layer} $_->{header}" => 1) } $tree->includes;
        return map {
            my $layer = $_;
            map {"$layer does not include client/$_"}
                grep { !$is_used{"$layer client/$_"} } keys %{ $tree->{CLIENT_HEADERS}{$layer} };
        } sort keys %{ $tree->{CLIENT_HEADERS} };
    },

    'each library has one owner' => sub {
        my ($tree) = @_;
        return map { $_->{where} }
            grep { $OWNER{ $_->{header} } && $_->{file} !~ $OWNER{ $_->{header} } } $tree->includes;
    },

    'mk/layers.mk names every subdirectory, and no other' => sub {
        my ($tree) = @_;
        my %exists = map { m{^src/(\w+/\w+)/} ? ($1 => 1) : () } $tree->sources(qr/./);
        return (map({"src/$_ is not named"} grep { !$tree->{SIBLINGS}{$_} } sort keys %exists),
            map({"src/$_ does not exist"} grep { !$exists{$_} } sort keys %{ $tree->{SIBLINGS} }));
    },

    'a subdirectory includes only the siblings that it may' => sub {
        my ($tree) = @_;
        return map { $_->{where} } grep {
            my ($own) = $_->{file} =~ m{^src/\w+/(\w+)/};
            my ($header, $sibling) = $_->{header} =~ m{^\Q$_->{layer}\E/((\w+)/.*)};
            my $allowed = $own && $tree->{SIBLINGS}{"$_->{layer}/$own"} || {};
            $own && $sibling && $sibling ne $own && !$allowed->{$sibling} && !$allowed->{$header};
        } $tree->includes;
    },

    # That function limits a body's memory. grpc_node.c and page.c parse only the cluster's status.
    'JSON from HTTP clients goes through rest_json_parse' => sub {
        my ($tree) = @_;
        return map {"$_ calls json_load"} grep { grep {/\bjson_load/} $tree->lines($_) }
            $tree->sources(qr{^src/door/(?!(?:rest/rest_json|grpc/grpc_node|page)\.c$)});
    },

    'file names are unique' => sub {
        my ($tree) = @_;
        my %seen;
        return map {"$_ has another file's name"} grep { $seen{ s{.*/}{}r }++ } $tree->sources(qr/./);
    },

    'no clock, random number, thread, socket or file outside env/' => sub {
        my ($tree) = @_;
        my %is_exempt = map { $_ => 1 } @MAY_REACH_OUTSIDE;
        return map {
            my $source = $_;
            map {"$source uses $_"} grep {/$OUTSIDE/} $tree->calls($source);
        } grep { !$is_exempt{$_} } $tree->sources(qr{^src/(?!env/|daemon/|tools/).*\.c$});
    },

    'the mount uses its host only through fuse/sys/' => sub {
        my ($tree) = @_;
        return map {
            my $source = $_;
            map {"$source uses $_"} grep { /$OUTSIDE/ || /$HOST/ } $tree->calls($source);
        } $tree->sources($MOUNT_CORE);
    },

    'no directory of the mount calls one above it' => sub {
        my ($tree) = @_;
        my (%is_above, @found);
        for my $layer (reverse @MOUNT_LAYERS) {
            my @sources = $tree->sources(qr{^fuse/$layer/.*\.c$});
            for my $source (@sources) {
                push @found, map {"$source uses $_"} grep { $is_above{$_} } $tree->symbols($source, 'U');
            }
            $is_above{$_} = 1 for map { $tree->symbols($_, '[A-TV-Z]') } @sources;
        }
        my $ordered = join '|', @MOUNT_LAYERS;
        return @found, map {"$_ is in a directory without a rank"} $tree->sources(qr{^fuse/(?!(?:$ordered)/)\w+/});
    },

    # Constants that hold addresses are in .data.rel.ro, which is not writable once it is loaded.
    'no mutable globals' => sub {
        my ($tree) = @_;
        return map {
            my $source = $_;
            map {
                my ($section, $symbol) = /^\S+ .{7} (\.t?data\S*|\.t?bss\S*|\*COM\*)\t\S+\s+(\S+)$/;
                $symbol && $section !~ /^\.data\.rel\.ro/ && $symbol !~ /^\.t?(?:data|bss)|^__(?:asan|ubsan|odr)/
                    ? "$source has $symbol" : ();
            } $tree->inspect($source, 'objdump', '-t');
        } $tree->sources(qr{$MOUNT_CORE|^src/(?!daemon/|tools/).*\.c$});
    },
);

1;
