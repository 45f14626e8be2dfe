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
    map {"src/client/transport/$_.c"}
        qw(sockets client_file discovery fork_mark credentials token_file resolver wall_clock));

# What else the mount must leave to fuse/sys/, which the simulator replaces.
my $HOST = qr/^(?:pthread_\w+|arc4random\w*|v?syslog|v?f?printf|f?puts|perror|getpid|gete?[ug]id|
    gethostname|uname|sysconf|sysinfo|kill|eventfd|close|opendir|readlink|[fl]?stat|statx|mkstemp|
    ftruncate|unlink|mmap|syscall|mountinfo_\w+|fuse_session_\w+|fuse_lowlevel_notify_\w+)$/x;

# What backup, restore and standby must leave to backup_io.h, which the checker of backups wraps.
my $FILE_OR_CLOCK = qr/^(?:open|openat|creat|fopen|fdopen|freopen|mk[os]*temps?|tmpfile|close|fclose|
    p?readv?|p?writev?|lseek|mmap|sendfile|copy_file_range|f?truncate|(?:posix_)?fallocate|fsync|fdatasync|
    sync|syncfs|flock|lockf|fcntl|[fl]?x?stat(?:at|x)?|f?statv?fs|f?access(?:at)?|rename(?:at2?)?|remove|
    (?:un|sym|read)?link(?:at)?|mkdir(?:at)?|rmdir|(?:fd)?opendir|scandir|glob|n?ftw|f?chmod|f?utime\w*|
    local_file_sync\w*|clock_gettime|gettimeofday|time|u?sleep|(?:clock_)?nanosleep|poll|select)$/x;

# From the lowest to the highest.
my @MOUNT_LAYERS = qw(sys keeper dispatch op inode names lock bytes file shm ops past notify recovery daemon);

# The files at the top of pgext/ that are below all its directories. The others are above them.
my $WRAPPER_BASE = qr{^pgext/(?:cairn_fdw|compat|invariant)\.h$};

# Files that comments may cite although they are not in the tree: those of Linux, libc, libfuse,
# PostgreSQL and LMDB, and a generated one.
my $EXTERNAL = qr{^(?:(?:fs|mm|linux|libpq)/.*|syslog\.h|fuse_lowlevel\.[ch]|heapam\.c|mdb\.c|pg_dirs\.h)$};

# The source files that are in a subdirectory of their layer. Captures the subdirectory's path, and its
# name in mk/layers.mk. The mount's directories have ranks instead.
my $IN_SUBDIRECTORY = qr{^(?|(src/(\w+/\w+))|(t/(sim/\w+))|((pgext/\w+)))/};

sub new {
    my ($class, $root, $build) = @_;
    my $self = bless { root => $root, build => $build, files => [], wrapper_layers => [] }, $class;
    for ($self->lines('mk/layers.mk')) {
        my ($kind, $name, $words) = m{^(SEES|SIBLINGS|CLIENT_HEADERS)_([\w/]+)\s*:=(.*)} or next;
        $self->{$kind}{$name} = { map { $_ => 1 } split ' ', $words };
        push @{ $self->{wrapper_layers} }, $1 if $name =~ m{^pgext/(\w+)};
    }
    find({ no_chdir => 1, wanted => sub { push @{ $self->{files} }, substr $_, length "$root/" if -f } },
        grep {-d} map {"$root/$_"} qw(src fuse pgext t bench examples proto mk));
    return $self;
}

sub lines {
    my ($self, $file) = @_;
    open my $in, '<', "$self->{root}/$file" or die "$file: $!";
    return <$in>;
}

sub files {
    my ($self, $pattern) = @_;
    return grep {/$pattern/} sort @{ $self->{files} };
}

# The product's C files and tables.
sub sources {
    my ($self, $pattern) = @_;
    return grep {m{^(?:src|fuse|pgext)/.*\.(?:[ch]|def)$}} $self->files($pattern);
}

sub layer_of { my ($file) = @_; return $file =~ m{^(?:src/|t/)?([^/]+)} ? $1 : die "no layer: $file" }

# Each #include of a file as { file, layer, header, is_system, where }.
sub includes_of {
    my ($self, $file) = @_;
    my $number = 0;
    return @{ $self->{includes}{$file} //= [ map {
        $number++;
        my ($quote, $header) = /^\s*#\s*include\s*(["<])([^">]+)/;
        defined $header
            ? { file => $file, layer => layer_of($file), header => $header,
                is_system => $quote eq '<', where => "$file:$number includes $header" }
            : ();
    } $self->lines($file) ] };
}

# Those of the whole product.
sub includes {
    my ($self) = @_;
    return map { $self->includes_of($_) } $self->sources(qr/\.[ch]$/);
}

# Those that go from a subdirectory to a sibling, in the simulator too. Each also has `from`, which is
# LAYER/SUBDIRECTORY, and `sibling` and `path`, which are relative to the layer.
sub sibling_includes {
    my ($self) = @_;
    return map {
        my (undef, $from) = $_->{file} =~ $IN_SUBDIRECTORY;
        my ($path, $sibling) = $_->{header} =~ m{^\Q$_->{layer}\E/((\w+)/.*)};
        $sibling && $from ne "$_->{layer}/$sibling" ? { %$_, from => $from, sibling => $sibling, path => $path } : ();
    } map { $self->includes_of($_) } $self->files(qr/$IN_SUBDIRECTORY.*\.[ch]$/);
}

# The names of source files and tests that a file mentions: in its comments, or anywhere in Markdown.
sub citations {
    my ($self, $file) = @_;
    my $text = join '', $self->lines($file);
    $text = join "\n", grep {defined} $text =~ m{"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|(/\*.*?\*/|//[^\n]*)}gs
        if $file !~ /\.md$/;
    $text =~ s{^(?:--- a|\+\+\+ b)/}{}mg;    # in an example of a patch
    return $text =~ m{(?<![\w/.*<-])((?:\w+/)*\w{2,}\.(?:[cht]|def|pm|mk))(?![\w-]|\.\w)}g;
}

# The output of a tool for a source's object. A missing object would hide a violation.
sub inspect {
    my ($self, $source, @tool) = @_;
    my $object = $self->object_of($source);
    my $outputs = $self->{output}{"@tool"} //= $self->inspect_all(@tool);
    return @{ $outputs->{$object} // die "cannot read $object: run make first\n" };
}

sub object_of {
    my ($self, $source) = @_;
    return "$self->{build}/" . "obj/$source" =~ s{^obj/pgext/}{pgext/obj/}r =~ s/\.c$/.o/r;
}

# The lines that a tool prints for each object of the product. It runs once, because it is slow to
# start. Given several files, nm and objdump both begin the part of each with "FILE:".
sub inspect_all {
    my ($self, @tool) = @_;
    my @objects = grep {-e} map { $self->object_of($_) } $self->sources(qr/\.c$/) or return {};
    my %lines   = map { $_ => [] } @objects;
    my $current = $lines{ $objects[0] };
    open my $output, '-|', @tool, @objects or die "$tool[0]: $!";
    local $_;
    while (<$output>) {
        $current = $lines{$1} if /^(.*\.o):/;
        push @$current, $_;
    }
    close $output or die "$tool[0] failed\n";
    return \%lines;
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

# Takes patterns for groups of sources, from the lowest to the highest. Finds the uses of a symbol
# that a higher group defines.
sub upward_uses {
    my ($self, @patterns) = @_;
    my (%is_above, @found);
    for my $pattern (reverse @patterns) {
        my @sources = $self->sources($pattern);
        for my $source (@sources) {
            push @found, map {"$source uses $_"} grep { $is_above{$_} } $self->symbols($source, 'U');
        }
        $is_above{$_} = 1 for map { $self->symbols($_, '[A-TV-Z]') } @sources;
    }
    return @found;
}

my $MOUNT_CORE = qr{^fuse/(?!sys/|daemon/)\w+/.*\.c$};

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
        my %paths = map { reverse /$IN_SUBDIRECTORY/ } $tree->files(qr/\.[ch]$/);
        return (map({"$paths{$_} is not named"} grep { !$tree->{SIBLINGS}{$_} } sort keys %paths),
            map({"$_ does not exist"} grep { !$paths{$_} } sort keys %{ $tree->{SIBLINGS} }));
    },

    'a subdirectory includes only the siblings that it may' => sub {
        my ($tree) = @_;
        return map { $_->{where} } grep {
            my $allowed = $tree->{SIBLINGS}{ $_->{from} } // {};
            !$allowed->{ $_->{sibling} } && !$allowed->{ $_->{path} };
        } $tree->sibling_includes;
    },

    "each sibling's header that is allowed by name is still needed" => sub {
        my ($tree) = @_;
        my %is_used = map { ("$_->{from} $_->{path}" => 1) } $tree->sibling_includes;
        return map {
            my $from = $_;
            map {"$from does not include $_"} grep { /\.h$/ && !$is_used{"$from $_"} } sort keys %{ $tree->{SIBLINGS}{$from} };
        } sort keys %{ $tree->{SIBLINGS} };
    },

    "the wrapper's directories are allowed only those of earlier lines" => sub {
        my ($tree) = @_;
        my (%is_below, @found);
        for my $layer (@{ $tree->{wrapper_layers} }) {
            push @found, map {"pgext/$layer is allowed $_"}
                grep { !$is_below{$_} } sort keys %{ $tree->{SIBLINGS}{"pgext/$layer"} };
            $is_below{$layer} = 1;
        }
        return @found;
    },

    'no cycle leads through the top of the wrapper' => sub {
        my ($tree) = @_;
        return map { $_->{where} } grep {
            my $is_from_base = $_->{file} =~ $WRAPPER_BASE;
            my $is_upward    = $_->{file} =~ m{^pgext/\w+/} && $_->{header} =~ m{^pgext/[^/]+$};
            ($is_upward || ($is_from_base && $_->{header} =~ m{^pgext/})) && $_->{header} !~ $WRAPPER_BASE;
        } $tree->includes;
    },

    # A header could declare a function of a higher directory. Without PostgreSQL, nothing is built.
    'no directory of the wrapper calls one above it' => sub {
        my ($tree) = @_;
        return if !-d "$tree->{build}/pgext/obj";
        return $tree->upward_uses((map {qr{^pgext/$_/.*\.c$}} @{ $tree->{wrapper_layers} }), qr{^pgext/\w+\.c$});
    },

    # A citation may leave out leading directories. The programs in t/released never change.
    'comments and READMEs cite only files that exist' => sub {
        my ($tree) = @_;
        my %exists = map { $_ => 1 } map {m{(?:^|/)(?=(.+))}g} $tree->files(qr/./);
        return map {
            my $file = $_;
            map {"$file cites $_"} grep { !$exists{$_} && !/$EXTERNAL/ } $tree->citations($file);
        } $tree->files(qr{^(?!t/released/).*(?:\.(?:[ch]|def|proto)|README\.md)$});
    },

    'only fuse/file/file_state.c changes the state of an open file' => sub {
        my ($tree) = @_;
        my $states = join '|', qw(naming creation provenance freshness mtime_source disposal store_health custody
            is_in_doubt is_in_background is_overwritten owns_xattrs writing closing memory_use is_hidden
            is_stale is_superseded has_locked is_expelled);
        my $changes = qr/(?:->(?:$states)|data->is_covered)\s*[|&]?=(?!=)|->pending = PENDING_/;
        return map {"$_ changes a state"} grep { grep {/$changes/} $tree->lines($_) }
            $tree->sources(qr{^fuse/(?:file|ops|shm)/(?!file_state\.c$)});
    },

    'only pgext/hooks.c installs hooks in PostgreSQL' => sub {
        my ($tree) = @_;
        my $installs = qr/\w_hook\s*=[^=]|Register(?:Xact|SubXact|ResourceRelease|Syscache|Relcache)Callback\(/;
        return map {"$_ installs a hook"} grep { grep {/$installs/} $tree->lines($_) }
            $tree->sources(qr{^pgext/(?!hooks\.c$)});
    },

    # That function limits a body's memory. grpc_node.c and page.c parse only the cluster's status.
    'JSON from HTTP clients goes through rest_json_parse' => sub {
        my ($tree) = @_;
        return map {"$_ calls json_load"} grep { grep {/\bjson_load/} $tree->lines($_) }
            $tree->sources(qr{^src/door/(?!(?:rest/rest_json|grpc/grpc_node|page)\.c$)});
    },

    # No running node is below the floor. Outside the log and the store, only the first topology and
    # the members' keys can come from older data.
    'only replay and stored formats know the levels up to the floor' => sub {
        my ($tree) = @_;
        my $names = join '|', map {/^\s+(LEVEL_\w+) =/} $tree->lines('src/base/level_stored.h');
        my $stored = qr{^src/(?:log/|store/|base/(?:format|level_stored)\.h|node/membership/(?:genesis|trust)\.c)};
        my $use = qr/\b($names)\b|\b(feature_level\s*[<>]=?\s*\d+)/;
        return map { my $file = $_; map { /$use/ ? "$file has " . ($1 // $2) : () } $tree->lines($file) }
            grep { !/$stored/ } $tree->sources(qr/./), $tree->files(qr/\.proto$/);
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
        } grep { !$is_exempt{$_} } $tree->sources(qr{^src/(?!env/|host/|daemon/|tools/).*\.c$});
    },

    'backup, restore and standby use files and clocks only through backup_io.h' => sub {
        my ($tree) = @_;
        return map {
            my $source = $_;
            map {"$source uses $_"} grep {/$FILE_OR_CLOCK/} $tree->calls($source);
        } $tree->sources(qr{^src/tools/(?:backup|restore|standby)/(?!backup_io\.c$).*\.c$});
    },

    'the mount uses its host only through fuse/sys/' => sub {
        my ($tree) = @_;
        return map {
            my $source = $_;
            map {"$source uses $_"} grep { /$OUTSIDE/ || /$HOST/ } $tree->calls($source);
        } $tree->sources($MOUNT_CORE);
    },

    # libfuse would misread the dispatcher's requests, and some builds of it lack other functions.
    'the mount uses libfuse only to mount and unmount' => sub {
        my ($tree) = @_;
        my @sources = $tree->sources(qr{^fuse/.*\.c$});
        my %is_ours = map { $_ => 1 } map { $tree->symbols($_, 'T') } @sources;
        my $mounts = qr/^fuse_(?:session_(?:new\w*|mount|unmount|fd)|opt_free_args|pkgversion)$/;
        return map {
            my $source = $_;
            map {"$source uses $_"} grep { /^_?fuse_/ && !$is_ours{$_} && !/$mounts/ } $tree->symbols($source, 'U');
        } @sources;
    },

    'no directory of the mount calls one above it' => sub {
        my ($tree) = @_;
        my @found = $tree->upward_uses(map {qr{^fuse/$_/.*\.c$}} @MOUNT_LAYERS);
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
                $symbol && $section !~ /^\.data\.rel\.ro/ && $symbol !~ /^\.t?(?:data|bss)|^__(?:asan|ubsan|odr|gcov)/
                    ? "$source has $symbol" : ();
            } $tree->inspect($source, 'objdump', '-t');
        } $tree->sources(qr{$MOUNT_CORE|^src/(?!daemon/|tools/).*\.c$});
    },
);

1;
