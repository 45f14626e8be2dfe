# Debian packages, by Debian's usual tools. They want a folder debian/ at the top of a source tree, so mk/debian is laid into a stage of its own;
# its rules install from the build that is there (mk/install.mk). The version is src/base/version.h's, the date the last commit's, so the same
# sources make the same packages.
DEB       := $(BUILD)/deb
DEB_STAGE := $(DEB)/cairn
DEB_DATE   = $(shell git log -1 --format=%cD 2>/dev/null || date -R -r src/base/version.h)

.PHONY: deb
deb: release ## build the Debian packages into build/deb
	@mk/deps.sh deb
	@$(MAKE) --no-print-directory deb-built

# Without building anything: FROM is any build, t/905_packages.t takes the one that it tests.
.PHONY: deb-built
deb-built:
	@rm -rf $(DEB)
	@mkdir -p $(DEB_STAGE)
	@cp -r mk/debian $(DEB_STAGE)
	@printf 'cairn (%s) unstable; urgency=medium\n\n  * Version %s.\n\n -- %s  %s\n' '$(VERSION)' '$(VERSION)' \
	  "$$(sed -n 's/^Maintainer: //p' mk/debian/control)" '$(DEB_DATE)' > $(DEB_STAGE)/debian/changelog
	cd $(DEB_STAGE) && CAIRN_SOURCE=$(CURDIR) FROM=$(abspath $(FROM)) dpkg-buildpackage --build=binary --no-sign
	@ls $(DEB)/*.deb

# Apart from `make check`: it wants root and a mirror, and takes minutes.
.PHONY: deb-check
deb-check: ## install the packages of build/deb into a fresh Debian 12 and test them
	@mk/deps.sh deb-check
	@mk/deb-check.sh $(DEB)
