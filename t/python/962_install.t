#!/usr/bin/perl
# Installs the Python package in each supported way, and uses it outside the checkout. pip uses no
# index. The Debian packages are only unpacked here; `make deb-check` installs them.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::Packages;
use Cairn::Python qw($PYTHON);

plan skip_all => Cairn::Packages::unavailable() if Cairn::Packages::unavailable();
my $packages = Cairn::Packages::directory();
my $node     = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 1)]);
my $dir      = tempdir(CLEANUP => 1);
my $build    = $ENV{BUILD} // 'build';
$ENV{CAIRN_ENDPOINTS} = $node->endpoints;
delete @ENV{qw(PYTHONPATH CAIRN_LIBRARY MAKEFLAGS MFLAGS MAKELEVEL)};

sub sh {
    my ($exit, $out, $err) = run_command([ qw(sh -ec), @_ ], timeout => 300);
    return $exit eq '0' ? $out : die "@_: $exit\n$out$err";
}

sub works {
    my ($way, $site) = @_;
    my $program = qq{import cairn; cairn.connect().put("way", "$way"); print(cairn.__file__)};
    is(sh("cd /; PYTHONPATH=$site $PYTHON -c '$program'"), "$site/cairn/__init__.py\n", "$way installs the package");
    is(($node->cairn(qw(get way)))[1], $way, 'it writes a key');
    ok(-e "$site/cairn/py.typed", 'and offers its types');
}

my ($site) = sh("make install-built DESTDIR=$dir/made FROM=$build") =~ m{Python package in \Q$dir\E/made(\S+)/cairn$}m;
like(sh("$PYTHON -c 'import site; print(site.getsitepackages())'"), qr/'\Q$site\E'/, 'Python searches where make installs');
works('make', "$dir/made$site");

sh("dpkg-deb -x $packages/${_}_*.deb $dir/root") for qw(libcairn1 python3-cairn);
like(sh("dpkg-deb -f $packages/python3-cairn_*.deb Depends"), qr/\Apython3\S* \(>= 3\.11~?\), libcairn1 \(>= \S+\)$/,
    'python3-cairn needs only Python and the library');
($ENV{LD_LIBRARY_PATH}) = glob "$dir/root/usr/lib/*-linux-*";
works('python3-cairn', "$dir/root/usr/lib/python3/dist-packages");

my $offline = '--no-index --no-build-isolation --no-cache-dir --disable-pip-version-check';
sh("git init -q $dir/source; cp -r python $dir/source; cd $dir/source; git add .;"
    . 'git -c user.name=test -c user.email=test@example.org commit -qm source');
sh("$PYTHON -m pip install $offline --target $dir/cloned 'git+file://$dir/source#subdirectory=python'");
works('a git URL', "$dir/cloned");

sh("$PYTHON -m pip wheel $offline --wheel-dir $dir $dir/source/python");
sh("$PYTHON -m pip install $offline --target $dir/wheel $dir/cairn-*-py3-none-any.whl");
works('a wheel', "$dir/wheel");

done_testing;
