# The layers: which other directories each directory may include. The build links by this table,
# `make lint` checks every #include against it, and docs/internals/architecture.md draws it. tbl/
# (tables) and proto/ (messages) contain only data.
#
# - fsformat/ has the formats that the mount shares with the command line.
# - host/ reads the mount table. It is not part of env/, because the mount builds without libuv.
# - The Raft core includes only base/, so that it stays a pure function.
# - The log is above the Raft core because it uses the core's types (runs and starts).
SEES_base    := tbl
SEES_proto   :=
SEES_env     := base
SEES_host    := base
SEES_wire    := env base tbl proto
SEES_cluster := base tbl proto
SEES_query   := wire base
SEES_raft    := base
SEES_log     := raft env base tbl
SEES_store   := raft query env base tbl
SEES_replica := log raft store cluster env base tbl
SEES_peer    := replica raft wire env base tbl proto
SEES_request := peer replica raft store query cluster wire env base tbl proto
SEES_node    := request peer replica log raft store query cluster wire env base tbl proto
SEES_server  := node request wire env base tbl proto
SEES_health  := base
SEES_door    := health client env base tbl proto
SEES_daemon  := door client server node wire host env base tbl
SEES_client  := query wire cluster base tbl proto
SEES_fsformat := client base
SEES_tools   := health fsformat client log query cluster wire host env base tbl proto
SEES_fuse    := fsformat client host base
# pgext uses query to predict the nodes' choice of an index (index_fit.c), and for index_name.h.
SEES_pgext   := client query

# The headers of the client library that the interfaces may include. The others are its
# implementation. The mount's extra headers have calls that only a file system needs. They are
# kept out of cairn.h because that header can never change. The same goes for files/record_move.h,
# which only builds requests of cairn.h. Add a header only if it declares nothing but calls that one
# interface needs and that should not become public.
CLIENT_HEADERS_door     := cairn.h files/record_stamp.h history/rule_edit.h undo/undo_digest.h large/content_expect.h lock/lock_name.h mounts/mount_list.h on_behalf.h scan/scan_memory.h top/top.h watch/client_watch.h
CLIENT_HEADERS_fsformat := cairn.h
CLIENT_HEADERS_pgext    := cairn.h files/record_move.h history/diff_end.h history/rule_edit.h index/index_edit.h index/index_extra.h index/index_sweep.h index/generations.h scan/scan_members.h scan/scan_numbers.h snapshot/client_tentative.h txn/key_notes.h txn/txn_refusal.h
CLIENT_HEADERS_fuse     := cairn.h capacity.h file_access.h files/record_move.h files/record_stamp.h trouble.h write_guard.h large/content_local.h mounts/reporter.h transport/client_file.h transport/empty_credential.h transport/token_file.h

# Subdirectories: which siblings each may include. A subdirectory may also include the headers at the
# top of its layer, and the files at the top may include every subdirectory. An entry that ends in .h
# allows that header only; those are the includes that go against the general direction.
SIBLINGS_base/share       :=

SIBLINGS_store/compact    := large/chunk_files.h
SIBLINGS_store/expiry     :=
SIBLINGS_store/fetch      := history/store_history.h
SIBLINGS_store/files      := txn/store_range.h
SIBLINGS_store/history    :=
SIBLINGS_store/index      :=
SIBLINGS_store/large      := history/history_entry.h compact/store_compact.h
SIBLINGS_store/scan       :=
SIBLINGS_store/snapshot   := txn
SIBLINGS_store/txn        := files

SIBLINGS_request/cache    := usage/quota_list.h
SIBLINGS_request/expiry   :=
SIBLINGS_request/files    :=
SIBLINGS_request/history  := files large/chunk_holds.h usage/quota_guard.h
SIBLINGS_request/index    := usage/quota_guard.h
SIBLINGS_request/large    := txn snapshot/snapshot.h usage/quota_replaced.h
SIBLINGS_request/lock     :=
SIBLINGS_request/mounts   :=
SIBLINGS_request/scan     := history/past_read.h
SIBLINGS_request/share    :=
SIBLINGS_request/snapshot := files/tickets.h
SIBLINGS_request/txn      := files lock usage/quota_guard.h
SIBLINGS_request/usage    := large/chunk_holds.h

SIBLINGS_node/membership  :=
SIBLINGS_node/monitor     :=
SIBLINGS_node/repair      :=

SIBLINGS_client/cache     :=
SIBLINGS_client/files     :=
SIBLINGS_client/history   := files large transport/wall_clock.h
SIBLINGS_client/index     :=
SIBLINGS_client/large     := files
SIBLINGS_client/lock      :=
SIBLINGS_client/mounts    :=
SIBLINGS_client/repair    := files history/schedules.h index large
SIBLINGS_client/scan      := files large snapshot/tentative.h
SIBLINGS_client/snapshot  := files/ticket_cache.h
SIBLINGS_client/top       :=
SIBLINGS_client/transport := files/ticket_cache.h snapshot/tentative.h
SIBLINGS_client/txn       := files large
SIBLINGS_client/undo      := files history large lock undo_plan
SIBLINGS_client/undo_plan := files/names.h
SIBLINGS_client/watch     :=

SIBLINGS_door/http        :=
SIBLINGS_door/api         := http
SIBLINGS_door/grpc        := api http
SIBLINGS_door/rest        := api http

SIBLINGS_tools/cli        := boot/ctl_boot.h cluster/inspect.h dev/dev.h history/ctl_past.h history/ctl_path.h
SIBLINGS_tools/backup     := cli history transfer watch
SIBLINGS_tools/bench      := cli
SIBLINGS_tools/boot       := cli protect/helper_program.h setup
SIBLINGS_tools/cluster    := cli dev/dev_process.h history/ctl_backups.h security/user_advice.h
SIBLINGS_tools/dev        := cli security sql
SIBLINGS_tools/history    := cli index/index_duplicates.h
SIBLINGS_tools/import     := cli index transfer watch
SIBLINGS_tools/index      := cli history/ctl_past.h
SIBLINGS_tools/keys       := cli history transfer
SIBLINGS_tools/lock       := cli history/ctl_path.h
SIBLINGS_tools/protect    := backup cli dev/dev_process.h history security/ctl_user.h setup
SIBLINGS_tools/restore    := backup cli history index security/restore_token.h security/user_change.h security/user_first.h standby/ctl_standby.h transfer watch
SIBLINGS_tools/run        := cli history lock/job.h
SIBLINGS_tools/security   := cli
SIBLINGS_tools/setup      := cli dev/dev_process.h security/certificate.h
SIBLINGS_tools/sql        := cli
SIBLINGS_tools/standby    := backup cli restore/ctl_restore_users.h transfer watch
SIBLINGS_tools/transfer   := cli history index watch
SIBLINGS_tools/usage      := cli history
SIBLINGS_tools/watch      := cli transfer/large_copy.h

# The wrapper's directories are layers, from the lowest to the highest. A line may name only the
# directories of earlier lines, and no single header. Of the files at the top of pgext/,
# cairn_fdw.h, compat.h and invariant.h are below all directories, and the others are above them.
SIBLINGS_pgext/preload    :=
SIBLINGS_pgext/row        :=
SIBLINGS_pgext/table      := row
SIBLINGS_pgext/cluster    := row table
SIBLINGS_pgext/query      := row table
SIBLINGS_pgext/index      := row cluster query
SIBLINGS_pgext/txn        := row table cluster
SIBLINGS_pgext/lock       := table cluster index txn
SIBLINGS_pgext/unique     := row table cluster query index txn lock
SIBLINGS_pgext/publish    := row table cluster index txn lock
SIBLINGS_pgext/plan       := row table cluster query index unique
SIBLINGS_pgext/scan       := row table cluster query txn lock unique publish plan
SIBLINGS_pgext/write      := row table cluster index txn lock unique publish plan scan
SIBLINGS_pgext/commit     := row cluster index txn lock unique publish write
SIBLINGS_pgext/files      := row table cluster txn publish plan scan
SIBLINGS_pgext/import     := row table cluster publish files
SIBLINGS_pgext/history    := row table cluster index unique publish
SIBLINGS_pgext/index_ddl  := row table cluster query index txn lock unique publish commit
SIBLINGS_pgext/schema     := row table cluster query index txn lock unique publish scan write index_ddl

# The simulator, in t/sim.
SIBLINGS_sim/env          :=
SIBLINGS_sim/checkers     := env
SIBLINGS_sim/workloads    := checkers env
SIBLINGS_sim/world        := checkers env workloads
SIBLINGS_sim/scenarios    := checkers env world
SIBLINGS_sim/recovery     := env world
SIBLINGS_sim/mount        := checkers env world

LAYERS := base proto env host wire cluster query raft log store replica peer request node server client fsformat health door daemon tools

# The layers that a program must link if it uses layer $(1), direct and indirect.
needs = $(sort $(filter-out tbl,$(foreach layer,$(SEES_$(1)),$(layer) $(call needs,$(layer)))))
