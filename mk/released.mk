# The programs of the releases, built from the git history, for the tests of upgrades and of old
# clients (t/released/README.md). Without the history (a shallow clone, a tarball) they are skipped.
# They are neither optimized nor given debug data, which would triple the time to build them.
RELEASED_COMMITS := $(shell awk '/^[0-9]/ { print $$2 }' mk/releases.txt)
LATEST_COMMIT    := $(lastword $(RELEASED_COMMITS))

# The commits of the release with the version $(1) and of all later ones.
commits_since = $(shell awk '$$1 == "$(1)" { found = 1 } found && /^[0-9]/ { print $$2 }' mk/releases.txt)

# Their Makefiles would lose their own flags to a CFLAGS on the command line, so it is in the environment.
# They also have -Werror, hence -w for compilers that are newer than they are.
$(BUILD)/released/%/build/bin/cairnd: MAKEOVERRIDES =
$(BUILD)/released/%/build/bin/cairnd:
	@if git cat-file -e $*^{commit} 2>/dev/null; then \
	  echo "  BUILD   $@"; \
	  mkdir -p $(BUILD)/released/$* && git archive $* Makefile mk proto src fuse pgext sql | tar -x -C $(BUILD)/released/$* && \
	  CFLAGS='-O0 -g0 -pipe' $(MAKE) --no-print-directory -C $(BUILD)/released/$* \
	    BUILD=build SAN= OPT='-O0 -w' MACHINE='$(INSTRUCTIONS) -g0 -pipe' \
	    build/bin/cairnd build/bin/cairn $(if $(filter $*,$(call commits_since,0.1.0)),build/bin/cairn-fuse) \
	    $(if $(filter $*,$(call commits_since,0.2.0)),pgext) >/dev/null; \
	else echo "  (no history: $* isn't built)"; fi

TEST_PROGRAMS += $(RELEASED_COMMITS:%=$(BUILD)/released/%/build/bin/cairnd)
