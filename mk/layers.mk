# The layers: what each folder may include besides itself. The build links by this table, `make lint` holds every #include against it, and
# docs/internals/architecture.md draws it. tbl/ (tables) and proto/ (messages) are data.
#
# The tools see of fuse/ how keys are mapped to files (mapping.h) and where extended attributes stand (xattr_list.h), which are linked into them as objects.
# The door sees of the client library what others do: client/cairn.h. The Raft core sees nothing but base/: it stays a pure function. The log stands above it because it speaks the core's terms (runs, starts).
SEES_base    := tbl
SEES_proto   :=
SEES_env     := base
SEES_wire    := env base tbl proto
SEES_cluster := base tbl proto
SEES_raft    := base
SEES_log     := raft env base tbl
SEES_store   := raft env base tbl
SEES_replica := log raft store cluster env base tbl
SEES_peer    := replica raft wire env base tbl proto
SEES_request := peer replica raft store cluster wire env base tbl proto
SEES_node    := request peer replica log raft store cluster wire env base tbl proto
SEES_server  := node request wire env base tbl proto
SEES_health  := base
SEES_door    := health client env base tbl proto
SEES_daemon  := door client server node wire env base tbl
SEES_client  := wire cluster base tbl proto
SEES_tools   := health client log cluster wire env base tbl proto fuse
SEES_fuse    := client base
SEES_pgext   := client

# Subdirectories: which siblings each may include. A subdirectory may also include the headers at the
# top of its layer, and the files at the top may include every subdirectory. An entry that ends in .h
# allows that header only; those are the includes that go against the general direction.
SIBLINGS_client/transport := features/ticket_cache.h
SIBLINGS_client/features  :=
SIBLINGS_node/membership  :=
SIBLINGS_node/monitor     :=
SIBLINGS_node/repair      :=
SIBLINGS_tools/cli        := dev/dev.h dev/dev_process.h transfer/table.h transfer/xattrs.h
SIBLINGS_tools/transfer   := cli
SIBLINGS_tools/backup     := cli transfer
SIBLINGS_tools/bench      := cli
SIBLINGS_tools/dev        := cli

LAYERS := base proto env wire cluster raft log store replica peer request node server client health door daemon tools

# All that a program must be linked with that uses layer $(1): what it sees, and what that sees.
needs = $(sort $(filter-out tbl fuse,$(foreach layer,$(SEES_$(1)),$(layer) $(call needs,$(layer)))))
