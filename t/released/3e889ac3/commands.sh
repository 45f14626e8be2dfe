# Commands that are new in this release. CAIRN_ENDPOINTS names a cluster, SCRATCH is a directory.
# Everything happens below the prefix z/.
# shellcheck shell=bash
set -u
run() { "$@" 2>/dev/null; echo "[$?]"; }
quiet() { "$@" >/dev/null 2>&1; echo "[$?]"; }
# Prints the cluster's record of the backup whose name ends so.
report() {
    cairn -o jsonl backups list | END=$1 perl -MJSON::PP -lne '$r = decode_json($_);
        print "failed $r->{failed}, copy $r->{copy}, cause ", $r->{cause} ? "given" : "none"
            if $r->{name} =~ /\Q$ENV{END}\E$/'
}
work=$(mktemp -d -p "$SCRATCH")

echo exact restore
printf 'z/%s\tsaved\n' changed deleted same | quiet cairn mput
quiet cairn backup "$work/backup"
quiet cairn put z/changed later
quiet cairn put z/added later
quiet cairn del z/deleted
run cairn restore --exact --dry-run "$work/backup" z/
run cairn get z/added
run cairn restore --exact "$work/backup" z/
run cairn scan z/
quiet cairn put z/new/key kept
quiet cairn restore --exact "$work/backup" z/new/    # the backup lacks this prefix
run cairn get z/new/key

echo failed backup
rm -f "$work/backup/lock"
mkdir "$work/backup/lock"
quiet cairn backup "$work/backup"
report "$work/backup"
rmdir "$work/backup/lock"
quiet cairn backup "$work/backup"
report "$work/backup"

echo copy
quiet cairn backups copy "$work/backup" spare -- false
report "$work/backup to spare"
quiet cairn backups copy --every 1d "$work/backup" spare -- cp -a "$work/backup" "$work/spare"
report "$work/backup to spare"
quiet cairn verify "$work/spare"

quiet cairn del --prefix z/
rm -r "$work"
