package Cairn::Browser;

# Drives a headless Chromium through the DevTools protocol. It uses two pipes, so it needs no port
# and no library.
#
#   my $browser = Cairn::Browser->new(width => 390, height => 844);    # undef without Chromium
#   $browser->open('http://…');
#   my $title = $browser->js('document.title');    # returns any JSON value; awaits a promise
#   $browser->wait_for('a row', 'document.querySelector("td")');
#   $browser->picture('NAME');    # saves a screenshot in $ENV{CAIRN_PICTURES}, if that is set
#   $browser->activate('Save');    # presses Tab until that control has the focus, then Enter
#
# The browser can reach only 127.0.0.1, and accepts any certificate there.
use strict;
use warnings;
use Carp;
use Fcntl qw(F_SETFD);
use File::Temp qw(tempdir);
use IO::Handle;
use JSON::PP qw(encode_json);
use Cairn::Json qw(decode_json);
use MIME::Base64 qw(decode_base64);
use POSIX ();
use Time::HiRes qw(time sleep);

my $json = JSON::PP->new->allow_nonref->ascii;

# Returns a Perl value as a JavaScript expression.
sub literal { return $json->encode($_[0]) }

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
          qw(--hide-scrollbars --disable-component-update --no-proxy-server --ignore-certificate-errors), '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
          "--user-data-dir=$self->{folder}/profile", "about:blank"; }
        POSIX::_exit(127);
    }
    close $_ for $their_in, $their_out;
    $self->{out}->autoflush;
    my $target = $self->ask('Target.createTarget', { url => 'about:blank' })->{targetId};
    $self->{session} = $self->ask('Target.attachToTarget', { targetId => $target, flatten => JSON::PP::true })->{sessionId};
    $self->ask('Page.enable');
    $self->ask('Runtime.enable');
    $self->ask('Page.setInterceptFileChooserDialog', { enabled => JSON::PP::true });
    $self->ask('Emulation.setFocusEmulationEnabled', { enabled => JSON::PP::true });
    $self->screen(%options);
    return $self;
}

# Sets the screen: width, height, mobile, dark.
sub screen {
    my ($self, %options) = @_;
    $self->ask('Emulation.setDeviceMetricsOverride',
        { width => $options{width} // 1100, height => $options{height} // 900, deviceScaleFactor => 1, mobile => $options{mobile} ? JSON::PP::true : JSON::PP::false });
    $self->ask('Emulation.setEmulatedMedia', { features => [ { name => 'prefers-color-scheme', value => $options{dark} ? 'dark' : 'light' } ] });
}

# Sends one command and returns its response. Events are collected by their name.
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
            push @{ $self->{events}{ $answer->{method} } }, $answer->{params} if $answer->{method};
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

# The exceptions that pages have not caught.
sub exceptions {
    my ($self) = @_;
    $self->js('0');
    return [ map { $_->{exceptionDetails}{exception}{description} } @{ $self->{events}{'Runtime.exceptionThrown'} // [] } ];
}

# The text of each element that matches the selector.
sub texts {
    my ($self, $selector) = @_;
    return $self->js('[...document.querySelectorAll(' . literal($selector) . ')].map((one) => one.textContent)');
}

# Waits until a visible element that matches the selector contains the text.
sub wait_text {
    my ($self, $selector, $text, $seconds) = @_;
    return $self->wait_for("'$text' in $selector", '[...document.querySelectorAll(' . literal($selector) . ')]'
        . '.some((one) => one.checkVisibility() && (one.matches("textarea") ? one.value : one.textContent).includes(' . literal($text) . '))', $seconds // 60);
}

# Waits until the web page has the response to a save, or to the action of a dialog.
sub wait_response {
    my ($self) = @_;
    return $self->wait_for('the response', '!document.querySelector("dialog[open] .busy") && !document.getElementById("edit-state").textContent.startsWith("Saving")', 60);
}

# Presses keys, such as 'Enter', '/', 'Control+s' or 'Shift+Tab'.
sub press {
    my ($self, @keys) = @_;
    my %codes = (Backspace => 8, Tab => 9, Enter => 13, Escape => 27, End => 35, Home => 36, ArrowUp => 38, ArrowDown => 40, Delete => 46, '/' => 191);
    for (@keys) {
        my ($modifier, $key) = /^(?:(Control|Shift)\+)?(.+)$/;
        my %event = (key => $key, windowsVirtualKeyCode => $codes{$key} // ord uc $key, modifiers => { Control => 2, Shift => 8 }->{ $modifier // '' } // 0);
        my $text = $modifier ? '' : $key eq 'Enter' ? "\r" : length $key == 1 ? $key : '';
        $self->ask('Input.dispatchKeyEvent', { %event, type => 'keyDown', text => $text });
        $self->ask('Input.dispatchKeyEvent', { %event, type => 'keyUp' });
    }
}

sub type {
    my ($self, $text) = @_;
    $self->ask('Input.insertText', { text => $text });
}

# Waits for an enabled control whose id is $name or whose text begins with it, and reaches it with
# the Tab key. If a dialog is open, the control must be in it.
sub tab_to {
    my ($self, $name) = @_;
    my $fits = '((one, name) => one.id === name || (one.matches("a, button, summary") && one.textContent.startsWith(name)))';
    my $find = '[...(document.querySelector("dialog[open]") ?? document).querySelectorAll("a, button, summary, input, select, textarea")]'
        . ".find((one) => one.checkVisibility() && !one.disabled && $fits(one, " . literal($name) . '))';
    for (1 .. 300) {
        my $key = $self->wait_for("the control '$name'", "((one, now) => one && (one === now ? 'there' : "
            . "now.compareDocumentPosition(one) & Node.DOCUMENT_POSITION_FOLLOWING ? 'Tab' : 'Shift+Tab'))($find, document.activeElement)", 60);
        return if $key eq 'there';
        $self->press($key);
    }
    croak "the Tab key does not reach '$name'";
}

sub activate {
    my ($self, $name) = @_;
    $self->tab_to($name);
    $self->press('Enter');
}

# Activates a control that opens the file chooser, and chooses these files.
sub choose_files {
    my ($self, $name, @files) = @_;
    $self->activate($name);
    my $end = time + 60;
    until (@{ $self->{events}{'Page.fileChooserOpened'} // [] }) {
        croak "'$name' opens no file chooser" if time > $end;
        $self->js('new Promise((done) => setTimeout(done, 20))');
    }
    my $chooser = shift @{ $self->{events}{'Page.fileChooserOpened'} };
    $self->ask('DOM.setFileInputFiles', { files => \@files, backendNodeId => $chooser->{backendNodeId} });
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
