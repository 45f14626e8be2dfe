# The text of bench/RESULTS.md that no measurement changes. A part's own paragraph gives the sizes
# that it ran with, so they are not repeated here. After a change, run `bench/figures --redraw`.
package Figures::Method;
use strict;
use warnings;
use utf8;

our $HEAD = <<'END';
# Benchmark results

`make figures` generates this file; do not edit it. Each section has a workload's figures and then
its method. [Runs and machines](#runs-and-machines) gives the command, the versions and the machine
of each. [Benchmark programs](README.md#running-the-measurement) says how to measure again.

![Cairn's speed as a multiple of that of other systems](../docs/images/figures.svg)

## What the figures do not show

- **All nodes and clients of a run share one machine**, with its cores and one disk. Throughput
  therefore mostly reflects the CPU time per request. It does not predict the throughput of three
  machines.
- **Links have no delay unless a section gives one.** Loopback hides the round trips of all systems.
  A put or a linearizable get takes at least two: one from the client to the primary, and one from
  the primary to a follower.
- **The disk may sync unusually fast.** Virtual disks often do. Compare the fsync time of the runs
  with that of your disk. Slower syncs narrow the differences in write latency.
- **The runs are short.** They show little of the cost of compaction. The data fits in memory,
  unless a part says otherwise.
- **The peers are the versions in Debian 12.** Its etcd 3.4 is not the latest release series, and
  newer ones may be faster.
- **TLS and users are off** in all systems, except in "TLS and users" and "Several users".
- **Mounts have the default options**, unless their section names others. Figures of 0.7.0 were
  measured with `hard,inplace,nowait,recover`.
- **A virtual machine's speed varies.** The systems therefore take turns within each round, and a
  table that needs a baseline measures its own. Ratios within a table are more reliable than
  absolute values.
END

our $RUNS = <<'END';
`make figures FIGURES_FLAGS=PART` repeats one run, with the release build. The fsync time is that of
a 4 KiB write. The load average and the CPU use are those at the start, and the steal time is the
share that the hypervisor took during the run.
END

# The method of each part that needs one, by the part's name.
our %OF_PART = <<'END' =~ /^== (\w+)\n(.*?\n)(?=\n== |\z)/msg;
== kv
Each client has one request in flight and picks keys uniformly at random. The load
generators are `cairn bench` and, for the peers, `bench/load.c`. Both are single-threaded C
programs. A warm-up is not counted. After each write workload, the next system waits a few seconds
at most for background writes to end. A measurement in which a request fails is repeated once; a
second failure ends the run.

Cairn and etcd sync each put on a majority. Cairn runs with its defaults. etcd's clients connect
directly to the leader, and its `GOGC=400` trades memory for speed. Both choices favor etcd.

Redis has a primary and two replicas with `appendfsync always`, and promises less than the other
two. A put is `SET` and then `WAIT 1`, which returns when one replica has received the write,
possibly without syncing it. A get is `GET` on the primary, which does not confirm that it is still
the primary.

== tls
The cluster with TLS comes from `cairn init` and `cairn join`. Its clients have the
certificate of a user with grants on one prefix. The other cluster has neither TLS nor users. The
two take short turns in alternating order, and a ratio is the median of the pairs' ratios. With the
data in memory and no delay on the links, CPU time is all that counts, so a real cluster loses less.

The large file is read through a new mount in every turn. `cairn get` includes the program's start
and its handshakes.

The second table has the method of [the puts and gets above](#puts-and-gets). etcd requires a
certificate from every client and peer. Its clients also have a user with grants on one prefix.

== previous
The releases alternate in turns of 0.6 seconds, and a ratio is the median of the pairs'
ratios. Each release uses its own `cairn bench`. For a difference below the range of the pairs, rely
on the instruction counts of `bench/instructions`.

== tail
Puts start on a schedule, whether or not the cluster keeps up, so a latency includes all
queueing. The cluster is measured while its log still grows, and thus while it creates segment
files.

== drain
Puts start on a schedule here too. A period of moves begins with the command that drains
or fills the node. If the moves do not last to its end, it includes calm time, which lowers its p99.

The ratio varies widely between rounds, in both directions. All four nodes share one disk, and a
large flush of one node's store delays the syncs of all logs, whether or not replicas move.

== txn
A transfer moves one unit between two accounts, and is one request in both systems; in
etcd it is a `Txn`. Each client has its own accounts and remembers their balances, so the figures
include no reads.

The two keys are almost always in different partitions, so Cairn has to coordinate two Raft groups.
etcd has a single Raft group, in which a transaction is one log entry, like a put.

== large
Both systems accept 1 MiB in one request by default. The second table times the `cairn`
command, including its start, on a value that is stored in chunks. Chunks are written past the page
cache, so its reads come from the disk. One value is read back and compared with the original.

== python
One thread makes one blocking call at a time, on 100 keys with values of 256 bytes.
Both systems have three nodes, and reads are linearizable. `bench/calls.c` and the Python package
use the same shared library. etcd's client is connected to the leader. The three clients take turns
of 0.1 seconds, and a figure is the median of the turns' mean times.

In the second table, each client is a process, and a round has one turn of each in alternating
order. The previous release uses its own package and library with the same nodes. `redis.asyncio`
has the hiredis parser and a connection for each task, and its gets are not linearizable. Both use
asyncio's own event loop. CPU time is that of the client, and figures are medians of the rounds.

== sql
One PostgreSQL server runs all statements, with `fsync` on and its default buffer size.
Cairn's table has the `json` format, and a commit waits for a sync on a majority. The other two
tables have a primary key, and a commit waits for one sync.

postgres_fdw reads a second database of the same server over loopback TCP. It has `batch_size` and
`fetch_size` raised to 1,000, and `use_remote_estimate` off, which is the default. In PostgreSQL 15
it batches `INSERT` but not `COPY`, so both are shown.

Single-row statements are prepared and run by pgbench, one per transaction. The other statements are
timed by psql, and all three tables must return the same result. The join looks up the keys of a
local table. The full scan fetches every row into the querying session; postgres_fdw is faster when
it can filter or aggregate remotely. Cairn's nodes remember their counts, so `count(*)` is slower
the first time and after changes.

== everyday
All systems get their network from the same [relay](README.md#delayed-links), and their
sync time from `bench/slow_sync.c`, with the data in memory. pgbench reaches its own PostgreSQL
server without delay. Its statements are prepared, and the first tenth of each turn is not counted.
With several clients, the time is the inverse of their total rate.

"Cairn" has three nodes with the default settings, and "gathered" is a second cluster after
`cairn topology gather`. "Quorum" is a PostgreSQL server whose commits wait for one of two
synchronous standbys, so it keeps three copies, as Cairn does. The other peers keep one.
postgres_fdw has no figure for several writers, because their conflicts make it fail.

The jobs have indexes on `id` and on `(status, id)`. A claim takes the first open job with
`FOR UPDATE SKIP LOCKED`. With one branch, all TPC-B transactions update the same row, so the time
shows how long a row lock is held. Before each turn, a read must return the native table's rows. After
the writes, the tables' totals must match the number of transactions.

The rows "beside a writer" are the best case. That writer updates only the older half of the jobs,
so it never changes a row that the query returns. In the row "while a writer changes them", every
update goes to one of the 20 jobs that the query returns.

== files
The network, the disk and the two clusters are those of the SQL statements above. sshfs
has its default options, keeps one copy, and runs without encryption. Its "synced" server syncs each
create, close, mkdir and rename, as an NFS server does. The other server syncs none of them. The
files of the first round are read back and compared.

== bulk
The network, the disk and the two sshfs servers are those of
[Files and keys on a network](#files-and-keys-on-a-network), which has the figures for `tar x`,
`git clone` and replacing by rename. The synced server also syncs each removal, but no change of
attributes, so `chmod -R` is durable only on Cairn.

The tree is the Python package pip with its compiled files, in a git repository. Writers get its part
`_internal`. Their time includes a final `sync` of the directory, so deferred changes count. In the
first round, the result is read back without the writer's mount. A reader must print what it prints
in a local directory. The import is that of `pip._internal.commands.install`, which reads about
430 files.

A new sshfs mount has new inode numbers, so `git status` reads every file there. Cairn's inode numbers
stay the same. The row "minimal stat" has `core.checkStat=minimal`, with which git ignores them.

The costs are those with the recommended options. The requests are the nodes' counts of key requests
and lookups, without those for leases.

== gather
All nodes share the machine's cores, so the rates hide most of the cost. On three
machines, the busiest node sets the limit, and the peak rate falls about as much as its CPU time per
request rises. That time includes all its threads. The kills follow the method of
[Failover](#failover).

== keyindex
Most of an index's work is done when a node flushes its changes to the store, which a
client does not wait for. The CPU time is that of all three nodes, until they have flushed.

== servers
The rounds are short and vary widely, so small differences mean nothing.

== indexes
The first output is that of `bench/index-build`, and the second that of
`bench/hotpath --indexes`.

== csv
One PostgreSQL server aggregates the file twice: as a file table, from three nodes, and
with file_fdw, from the page cache. Both must return the same result. Each query runs in a new
backend, whose memory is read from `/proc`.

== pushdown
All three ways must return the same result. The nodes' CPU time is that of all their
threads. `PUSHDOWN_ROWS=5000000` makes the tables ten times larger.

The last table times gets while the filter is repeated. The native table's query is there for
comparison, because it competes for the cores without involving the nodes.

== mount
`bench/files` runs the commands on a tree of small source files, and then single system
calls on files of 1 KiB. [Removing a tree](#removing-a-tree) and
[writing a large file](#writing-a-large-file) have their own sections.

The comparison is not like for like, because the other systems write to the page cache unless the
program calls `fsync`. sshfs keeps one copy, reaches its server through a pipe, and caches
attributes for 20 seconds without coherence. MooseFS has one master and three chunk servers, and
GlusterFS has three bricks. Both run in namespaces of their own, which needs root.

The mount with `-o writeback` has a cluster of its own. As for the other systems, a command's time
ends when it exits, although its last files may not be stored yet.

== stat
Each turn has new directories, and the reader starts a second before the writer. The
reader keeps one core busy. The row in which it reads another directory shows what that alone costs
the writer.

The turns are over a second apart. Otherwise the reader's mount takes them for a walk, and leases
their parent. The writer's next `mkdir` there then
[stops the kernel's caching](../docs/reference/mount.md#the-price-of-caching) of the directories'
names for ten seconds, and `stat` takes about ten times as long.

== rm
With `-o defer_unlink`, the last `rmdir` waits for all deletes, so the time includes
them.

== write
All three copies go to one disk, which can limit both systems.

== recover
`bench/files --pair norecover` runs each command on one mount and then on the other, in
separate directories. The order changes with each round. The speed is the median of the pairs'
ratios.

A file is *known* while the kernel caches its inode. The ledger's size is the worker's resident
shared memory before the first kill. A write can also wait for a lease of the dead worker to expire.

== sqlite
`bench/sqlite` copies each database to the file systems of [Mount](#mount), and sends
statements to `sqlite3` through a pipe. SQLite has its default cache of 2 MB. Random rows are the
worst case for a database that is stored in chunks. Before the rounds, early commits of 50 rows
each make Cairn rechunk the database, and the slowest of them shows that cost. The last two columns
include a few entries of the nodes' own.

The WAL is first filled, and is then overwritten from its start, as in a database that has been in
use for a while. The commits in WAL mode include no checkpoint, so add a hundredth of the checkpoint
to get the full cost of a commit.

A read in WAL mode asks no node, but SQLite locks and unlocks `NAME-shm` for it. The kernel passes
both calls to the mount, because FUSE can keep locks in the kernel only for a whole file system.
sshfs has no locks across hosts, so it does not pay for that.

== apps
`bench/apps` copies the files to sshfs, MooseFS and Cairn, which are set up as in
[Mount](#mount). Each round reads them through new mounts. A *cold* run is the first on its mount,
but the servers have read the files before and can answer from memory. The local disk's cold run
reads the device. The *warm* runs follow at once.

By default, sshfs drops a file's pages at each `open`, so it gets only one warm run. With
`auto_cache`, it keeps them while the file's cached size and time stay the same. MooseFS has its
defaults, with which it keeps them too.

nginx uses `sendfile` and no `open_file_cache`, so each request opens its file. curl fetches each
photo once, over four connections, and shares the cores with nginx. Each response's status and size
are checked. In the first round, the bytes are compared in a further run that is not timed.

pandoc converts one line. Only its executable is on the measured file system, and its runtime's
timer is off. A warm run is the mean of ten starts. Each run of `sqlite3` is a new process, which
looks up the same random rows by their keys. It uses one transaction, so it locks the file only
once. The output of both programs is checked in every run.

`sqlite3` opens the database for writing unless it is given `-readonly`. Cairn then
[keeps no pages](../docs/reference/mount.md#contents), so each warm read goes to the mount, which
has cached its slice.

== history
Each measurement of a put's cost has a new cluster: one without a rule, one with a rule
for another prefix, and one with a rule for the keys that are written. CPU time varies by several
percent between runs, so `make hotpath` is the better test of the cost outside a prefix.

A snapshot's time is that of the whole command, including its start and its connections. Its pause
of writes shows in the slowest put of a client that sends at a fixed rate. A node's start lasts
until it answers a status request.

== follow
This is the output of `bench/follow-cost`. Each cycle of the backup holds a snapshot of
all keys, so a key's first change in a cycle also stores its old version.

== users
`t/security/488_node_time.t` takes these times on three nodes. Shares limit what the
busy user gets, and guarantee no latency to the other, so the test puts no bound on them. The lower
shares are not the default, because they slow down loads and scans whenever a second user is active.

== cold
The client sends 500 requests a second to 1,000 keys, and a fifth of them are puts. Before
each row, the page cache is emptied, those keys are read, and their idle latency is measured.
"Faults" are the disk reads for which the event loops waited (major page faults). "Failed" counts
the client's requests and the work's commands. The disk's figures are those of all three nodes.

Control groups limit each node's memory, including its page cache, and its read operations, but not
their size. Both releases use the same data, options and feature level. The backup that runs
beside the client begins with the ordered keys. A scan lists keys, and a filter returns one row in a
hundred. Gets come from 32 clients, and an index lookup returns 100 rows; both use the keys that
were loaded in random order. The scrub runs without pauses between replicas. In the repair, one node
has lost its store, and the primaries that it takes back do not count as elections.

etcd's heap alone exceeds the limit, so it gets the same memory on top of its heap. It has the same
keys, but no large values and no index. Its cold gets go to all members, and all other requests to
the leader.

Runs this short disagree. A median's ratio can differ by a factor of two, and a p99 by more than ten.
Beside scans, either Cairn or etcd can have the lower ratio. Cold gets at the disk's limit fill both
cores.

== failover
`t/lib/failover.c` kills a node of either release while it serves writes. It then writes
about eight keys in every partition that the node led, and takes the time until the last write is
acknowledged. For etcd, one put is sent to a follower every 25 ms until one succeeds. The election
timeouts are 600 ms for Cairn and 1,000 ms for etcd. A partition with lease readers also waits for
that timeout.

Each kill gets a new cluster, and the systems take turns for 40 seconds. That gives few kills, so
the table shows the maximum; `make kills` takes a larger sample of Cairn.

== idle
Each system runs alone, rests for 20 seconds, and is then measured once, for a minute. Traffic is
what `ss` counts on the processes' connections, plus 66 bytes of headers for each packet. Written
bytes are those of the whole device, with the file system's journal. Syncs are the calls of `fsync`,
`fdatasync` and `msync` that `strace` sees in 20 further seconds. The minute has none of the layers
that an idle backup adds every 30 minutes.

== site
The [relay](README.md#delayed-links) adds no loss and limits no bandwidth. There is one
round. `grep -r` runs on a new mount. For the recalls, each mount creates a file a second in its own
directory below `home/`. The first seconds include the change from directory leases to name leases.

At the end, the two nodes that share the most partitions are killed, among those pairs that leave
the control group a majority. `cairn get` decides which keys are still reachable.

== reads
The SELECTs go through the same relay. They take more round trips in REPEATABLE READ,
which needs a read snapshot. Puts can be slower beside such SELECTs even if no commit is paused,
because the ten nodes share the machine's cores.
END

1;
