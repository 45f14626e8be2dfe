# The programs of the latest release, built from the git history, for the tests of upgrades and of
# mixed clusters (t/released/README.md). Without the history (a shallow clone, a tarball) those
# tests are skipped. The programs are neither optimized nor given debug data, which would triple the
# time to build them.
LATEST_COMMIT   := $(shell awk '/^[0-9]/ { commit = $$2 } END { print commit }' mk/releases.txt)
RELEASED_TREE   := $(BUILD)/released/$(LATEST_COMMIT)
RELEASED_BINARY := $(RELEASED_TREE)/build/bin/cairnd

# Its Makefile would lose its own flags to a CFLAGS on the command line, so that is in the
# environment. WERROR can be inherited too, hence -w for compilers that are newer than the release.
$(RELEASED_BINARY): MAKEOVERRIDES =
$(RELEASED_BINARY):
	@if git cat-file -e $(LATEST_COMMIT)^{commit} 2>/dev/null; then \
	  echo "  BUILD   $@"; \
	  mkdir -p $(RELEASED_TREE) && \
	  git archive $(LATEST_COMMIT) Makefile mk proto src fuse pgext sql | tar -x -C $(RELEASED_TREE) && \
	  CFLAGS='-O0 -g0 -pipe' $(MAKE) --no-print-directory -C $(RELEASED_TREE) \
	    BUILD=build SAN= OPT='-O0 -w' MACHINE='$(INSTRUCTIONS) -g0 -pipe' \
	    build/bin/cairnd build/bin/cairn build/bin/cairn-fuse pgext >/dev/null; \
	else echo "  (no history: $(LATEST_COMMIT) isn't built)"; fi
