# System tests against programs built with ASan and UBSan. A test may not notice that a node has
# died, and then keeps no logs. So every process writes its reports into one directory, and
# any file there fails the target. A process that is killed reports no leaks.
SANITIZED_BUILD   := build/san-address-undefined
SANITIZED_REPORTS := $(abspath $(SANITIZED_BUILD))/reports
SANITIZED_TESTS   ?= $(call marked,sanitized)
SANITIZED_JOBS     = $(addsuffix @sanitized,$(wildcard $(SANITIZED_TESTS)))
SANITIZED_ENV     := BUILD=$(abspath $(SANITIZED_BUILD)) \
                     ASAN_OPTIONS=log_path=$(SANITIZED_REPORTS)/report:handle_abort=1 \
                     UBSAN_OPTIONS=log_path=$(SANITIZED_REPORTS)/report:print_stacktrace=1:abort_on_error=1

# The tests' own programs and the extension come from the normal build. PostgreSQL could not load a
# sanitized extension.
.PHONY: sanitized-programs
sanitized-programs: prepare-check
	@mk/build.sh 'building with sanitizers' $(MAKE) SAN=address,undefined OPT=-Og WERROR= \
	  $(addprefix $(SANITIZED_BUILD)/bin/,cairnd cairn cairn-fuse)
	@mkdir -p $(SANITIZED_BUILD)/t
	@for file in $(patsubst $(BUILD)/%,%,$(TEST_PROGRAMS) $(LINEAR_BINARY)) pgext released; do \
	  [ -e $(SANITIZED_BUILD)/$$file ] || ln -sfn $(abspath $(BUILD))/$$file $(SANITIZED_BUILD)/$$file; \
	done

# Runs the jobs $(1), of which some are SANITIZED_JOBS.
prove_with_sanitizers = rm -rf $(SANITIZED_REPORTS) && mkdir $(SANITIZED_REPORTS) || exit; failed=0; \
  SANITIZED_ENV='$(SANITIZED_ENV)' $(PROVE) -j$(TEST_JOBS) $(1) || failed=1; \
  for report in $(SANITIZED_REPORTS)/*; do \
    [ -e "$$report" ] || continue; \
    cat "$$report"; failed=1; kept=$(BUILD)/test-logs/sanitizer-$${report\#\#*/}; install -Dm 644 "$$report" "$$kept"; \
    echo "FAILED under sanitizers: $$(grep -m 1 -E 'SUMMARY|runtime error' "$$report") ($$kept)" | \
      tee -a "$${FAILURE_LOG:-/dev/null}"; \
  done; exit $$failed

.PHONY: check-sanitized
check-sanitized: sanitized-programs ## test: run the tests marked "sanitized" under ASan and UBSan (SANITIZED_TESTS="t/http/*.t")
	@$(MAKE) --no-print-directory prepare-tests
	@$(call prove_with_sanitizers,$(SANITIZED_JOBS))
