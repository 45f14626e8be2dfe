package Cairn::Browser;

# Drives a headless Chromium through the DevTools protocol. It uses two pipes, so it needs no port
# and no library.
#
#   my $browser = Cairn::Browser->new(width => 390, height => 844);    # undef without Chromium
#   $browser->open('http://…');
#   my $title = $browser->js('document.title');    # returns any JSON value; awaits a promise
#   $browser->wait_for('a row', 'document.querySelector("td")');
#   $browser->picture('NAME');    # saves a screenshot in $ENV{CAIRN_PICTURES}, if that is set
use strict;
use warnings;
use Carp;
use Fcntl qw(F_SETFD);
use File::Temp qw(tempdir);
use IO::Handle;
use JSON::PP;
use MIME::Base64 qw(decode_base64);
use POSIX ();
use Time::HiRes qw(time sleep);

sub new {
    my ($class, %options) = @_;
    my ($program) = grep { -x } map { "$_/chromium" } split /:/, $ENV{PATH};
    return unless $program;
    my $self = bless { next => 1, folder => tempdir(CLEANUP => 1), read => '' }, $class;
    pipe my $their_in, $self->{out} or die;
    pipe $self->{in}, my $their_out or die;
    $self->{pid} = fork // die "fork: $!";
    if ($self->{pid} == 0) {
        setpgrp;
        my ($in, $out) = map { POSIX::dup2(fileno $_, 100 + fileno $_) } $their_in, $their_out;    # so that the dup2 calls below overwrite neither
        POSIX::dup2($in, 3);
        POSIX::dup2($out, 4);
        CORE::open STDOUT, '>', '/dev/null';
        CORE::open STDERR, ">", "$self->{folder}/log";
        { no warnings; exec $program, qw(--headless=new --no-sandbox --disable-gpu --disable-dev-shm-usage --no-first-run --disable-background-networking --remote-debugging-pipe),
          "--user-data-dir=$self->{folder}/profile", "about:blank"; }
        POSIX::_exit(127);
    }
    close $_ for $their_in, $their_out;
    $self->{out}->autoflush;
    my $target = $self->ask('Target.createTarget', { url => 'about:blank' })->{targetId};
    $self->{session} = $self->ask('Target.attachToTarget', { targetId => $target, flatten => JSON::PP::true })->{sessionId};
    $self->ask('Page.enable');
    $self->ask('Emulation.setDeviceMetricsOverride',
        { width => $options{width} // 1100, height => $options{height} // 900, deviceScaleFactor => 1, mobile => $options{mobile} ? JSON::PP::true : JSON::PP::false });
    return $self;
}

# Sends one command and returns its response. Events are ignored.
sub ask {
    my ($self, $method, $params) = @_;
    my $id = $self->{next}++;
    my $message = { id => $id, method => $method, params => $params // {} };
    $message->{sessionId} = $self->{session} if $self->{session};
    print { $self->{out} } encode_json($message), "\0";
    local $SIG{ALRM} = sub { croak "the browser doesn't answer to $method" };
    alarm 60;
    while (1) {
        while ($self->{read} =~ s/^([^\0]*)\0//) {
            my $answer = decode_json($1);
            next unless ($answer->{id} // 0) == $id;
            alarm 0;
            croak "$method: $answer->{error}{message}" if $answer->{error};
            return $answer->{result};
        }
        sysread $self->{in}, $self->{read}, 1 << 16, length $self->{read} or croak 'the browser has ended';
    }
}

sub open {
    my ($self, $url) = @_;
    $self->ask('Page.navigate', { url => $url });
}

sub js {
    my ($self, $code) = @_;
    my $answer = $self->ask('Runtime.evaluate', { expression => $code, returnByValue => JSON::PP::true, awaitPromise => JSON::PP::true });
    croak "$code: " . ($answer->{exceptionDetails}{exception}{description} // 'failed') if $answer->{exceptionDetails};
    return $answer->{result}{value};
}

# Waits until the JavaScript expression is true, and returns its value.
sub wait_for {
    my ($self, $what, $code, $seconds) = @_;
    my $end = time + ($seconds // 20);
    while (time < $end) {
        my $value = eval { $self->js($code) };
        return $value if $value;
        sleep 0.02;
    }
    croak "waited too long for $what: " . ($self->js('document.body.innerText') // '');
}

sub picture {
    my ($self, $name) = @_;
    my $folder = $ENV{CAIRN_PICTURES} or return;
    my $picture = $self->ask('Page.captureScreenshot', { format => 'png', captureBeyondViewport => JSON::PP::true });
    CORE::open my $out, '>:raw', "$folder/$name.png" or die "$folder/$name.png: $!";
    print $out decode_base64($picture->{data});
}

sub DESTROY {
    my ($self) = @_;
    return unless $self->{pid};
    local $?;
    # Its child processes would go on writing into the profile while that is removed.
    kill 'KILL', -$self->{pid}, $self->{pid};
    waitpid $self->{pid}, 0;
}

1;
