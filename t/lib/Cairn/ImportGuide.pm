package Cairn::ImportGuide;

# Runs examples of docs/guides/import-export.md on one node, for the tests of `make imports-check`.
#
#   my $guide = Cairn::ImportGuide->new;
#   $guide->must('mount … share');     # in the shell of the examples
#   $guide->check_share('local');      # imports the directory `share`, which it fills through `local`
use strict;
use warnings;
use parent 'Cairn::Examples';
use Test::More;
use Cairn::Cluster;
use Cairn::Mount ();
use Cairn::Shell;


sub new {
    my ($class, %variables) = @_;
    my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 4 --reserve-bytes 0)]);
    return $class->SUPER::new('docs/guides/import-export.md',
        test    => 953,
        cluster => $cluster,
        shell   => Cairn::Shell->new(CAIRN_ENDPOINTS => $cluster->endpoints, %variables),
        replace => { '/mnt/nfs/app' => 'share' });
}

sub must {
    my ($self, $commands) = @_;
    my ($exit, $output) = $self->shell->run($commands);
    return $exit == 0 ? $output : die "exit status $exit from:\n$commands\n$output";
}

sub await {
    my ($self, $command) = @_;
    Cairn::Cluster::wait_until($command, sub { ($self->shell->run($command))[0] == 0 or !sleep 1 }, 120);
}

sub check_share {
    my ($self, $local) = @_;
    $self->must(<<"SH");
(set -e; cd $local; mkdir sub empty; echo hello >sub/file; chown 12:34 sub/file; chmod 640 sub/file
ln sub/file hard; ln -s sub/file soft; mkfifo fifo; truncate -s 9M sparse; echo end >>sparse)
SH
    $self->run('/mnt/nfs/app', check => sub {
        my $describe = q(find . -mindepth 1 -printf '%p %y %m %U:%G %Ts %l' -type f -printf ' %n ' -exec cksum {} \; -o -printf '\n' | sort);
        my $copy     = $self->must("mkdir copy; cairn mount :/volumes/app copy >/dev/null; (cd copy; $describe); umount copy");
        is($copy, $self->must("(cd share; $describe)"), 'a mount shows the same tree as the share');
        like($copy, qr{^\./hard f 640 12:34 \d+  2 }m, 'with its owners and hard links');
    });

    # The ACL's mask makes the mode 0660, although the file's group has no access.
    $self->must("install -m 600 /dev/null $local/empty/secret; setfacl -m u:56:rw $local/empty/secret; touch share/empty/other");
    my ($exit, $output) = $self->shell->run('cairn import --prefix acl/ share/empty');
    like("$exit $output", qr/\A1 (?=.*secret)(?!.*\/other\b).*ACL/si, 'the import names a file with an ACL, and fails');
    is($self->must("cairn mount :/acl copy >/dev/null; stat -c %a copy/secret; umount copy"), "600\n", 'its group gains no access');
}

1;
