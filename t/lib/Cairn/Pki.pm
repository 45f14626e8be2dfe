package Cairn::Pki;

# Certificates for the tests of TLS, in one temporary directory.
#
#   cert('ca', '--dir', Cairn::Pki::directory());
#   $cluster->cairn(files('alice'), 'get', 'a');
use strict;
use warnings;
use Exporter 'import';
use File::Temp qw(tempdir);
use Cairn::Cluster qw(run_command bin);

our @EXPORT_OK = qw(cert files make_old);

delete @ENV{ grep { /^CAIRN_TLS_/ } keys %ENV };
my $pki = tempdir('cairn-tls-XXXXXX', DIR => '/tmp', CLEANUP => 1);

sub directory { return $pki; }
sub cert { return run_command([bin('cairn'), 'cert', @_]); }

# Returns the options that name a certificate and its key, for both cairn and cairnd.
sub files {
    my ($name, $folder) = @_;
    $folder //= $pki;
    return ('--tls-ca', "$folder/ca.crt", '--tls-cert', "$folder/$name.crt", '--tls-key', "$folder/$name.key");
}

# Makes an expired certificate, which `cairn cert` cannot do.
sub make_old {
    my ($name) = @_;
    # Only `openssl ca` can set dates in the past in both OpenSSL 3.0 and 3.5.
    my $records = tempdir(CLEANUP => 1);
    open my $index, '>', "$records/index" or die;
    open my $file, '>', "$records/config" or die;
    print $file "[old]\ndatabase=$records/index\nserial=$records/serial\npolicy=subject\nx509_extensions=names\n",
        "[subject]\ncommonName=supplied\n[names]\nsubjectAltName=IP:127.0.0.1\n";
    close $file;
    for my $command ([qw(req -new -subj /CN=old -key), "$pki/$name.key", '-out', "$pki/old.csr"],
        [qw(ca -batch -notext -name old -md sha256 -rand_serial -startdate 20200101000000Z -enddate 20210101000000Z),
            '-config', "$records/config", '-outdir', $records, '-in', "$pki/old.csr",
            '-cert', "$pki/ca.crt", '-keyfile', "$pki/ca.key", '-out', "$pki/$name.crt"]) {
        my ($exit, undef, $err) = run_command(['openssl', @$command]);
        die $err if $exit ne '0';
    }
}

1;
