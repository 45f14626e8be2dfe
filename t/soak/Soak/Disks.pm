package Soak::Disks;

# File systems of a fixed size, which a fault can fill. They end with the soak's mount namespace.
use strict;
use warnings;
use Carp;
use Exporter 'import';
use File::Path qw(make_path);
use File::Temp ();
use Cairn::Cluster qw(run_command);

our @EXPORT_OK = qw(must_run);

sub must_run {
    my ($exit, $out, $err) = run_command([@_], timeout => 300);
    $exit eq '0' or croak "@_: exit $exit: $err";
    return $out =~ s/\n\z//r;
}

sub has_loop_devices {
    my ($exit, $device) = run_command([qw(losetup --find)]);
    return $exit eq '0' && -b $device =~ s/\n//r;
}

sub new { return bless { bytes => $_[1], paths => [] }, $_[0] }

sub add_tmpfs {
    my ($self, $path) = @_;
    make_path($path);
    must_run(qw(mount -t tmpfs -o), "size=$self->{bytes},mode=700", 'cairn-soak', $path);
    push @{ $self->{paths} }, $path;
}

# The kernel can evict the pages of this one. Its image is a sparse, unlinked file in `$directory`.
# It has no journal, because no fault cuts the power.
sub add_ext4 {
    my ($self, $path, $directory) = @_;
    make_path($path);
    my $image = File::Temp->new('cairn-soak-XXXXXX', DIR => $directory);
    truncate $image, $self->{bytes} or croak "$image: $!";
    must_run(qw(mkfs.ext4 -q -b 4096 -m 0 -O ^has_journal), "$image");
    must_run(qw(mount -t ext4 -o), 'loop,discard,noinit_itable', "$image", $path);
    push @{ $self->{paths} }, $path;
    # Otherwise the image is cached too. Older kernels refuse this for an image in a tmpfs.
    run_command([ qw(losetup --direct-io=on), must_run(qw(findmnt -no SOURCE), $path) ]);
    rmdir "$path/lost+found";
    chmod 0700, $path;
}

# With `is_kept`, a copy of each disk's files stays in its place.
sub destroy {
    my ($self, $is_kept) = @_;
    for my $path (@{ $self->{paths} }) {
        unlink "$path/ballast";
        system 'cp', '-a', '--sparse=always', $path, "$path.kept" if $is_kept;
        system 'umount', '-l', $path;
        rename "$path.kept", $path if $is_kept;
    }
}

1;
