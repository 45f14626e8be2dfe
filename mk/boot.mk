# The packages on booted machines (t/README.md). This needs root, on Debian for x86-64.
BOOT_SUITES ?= bookworm trixie
BOOT_TESTS  ?= $(wildcard t/boot/*.t)
BOOT_DIR    ?= $(BUILD)/boot

# In the rules below, the stem is the suite.
boot_image    = $(abspath $(BOOT_DIR))/$*
boot_debs     = $(or $(subst %,$*,$(DEBS)),$(BUILD)/boot-packages/$*)
boot_previous = $(or $(subst %,$*,$(PREVIOUS_DEBS)),$(boot_image)/packages-$(LATEST_COMMIT))
boot_env      = BOOT_IMAGE=$(boot_image) DEBS=$(boot_debs) PREVIOUS_DEBS=$(boot_previous)

.PHONY: boot-check boot-shell
boot-check: ## system: boot Debian 12 and 13 in QEMU, and follow the guides through reboots and outages (BOOT_SUITES, BOOT_TESTS, DEBS)
	@failed=; for suite in $(BOOT_SUITES); do \
	  $(MAKE) --no-print-directory boot-check-$$suite || failed="$$failed boot-check-$$suite"; \
	done; [ -z "$$failed" ] || { echo "failed:$$failed" >&2; exit 1; }

boot-shell: boot-shell-$(firstword $(BOOT_SUITES)) ## system: keep a booted machine and its cluster up, and print how to log in

boot-prepare-%:
	@mk/deps.sh boot
	@t/boot/make-image $* $(boot_image)
	@$(if $(DEBS),,t/boot/make-packages $* $(boot_image) $(boot_debs))

boot-check-%: boot-prepare-%
	@[ -d $(boot_previous) ] || ! grep -q PREVIOUS_DEBS $(BOOT_TESTS) || \
	  t/boot/make-packages $* $(boot_image) $(boot_previous) $(LATEST_COMMIT)
	@echo "  BOOT    $*"
	@$(boot_env) TEST_TIMEOUT=$(or $(TEST_TIMEOUT),1h) $(PROVE) $(BOOT_TESTS)

boot-shell-%: boot-prepare-%
	@$(boot_env) perl -It/lib t/boot/shell
