# Debian packages, built with Debian's usual tools. These expect a directory debian/ at the top of a
# source tree, so mk/debian is copied into a staging tree. Its rules install a finished build
# (mk/install.mk). The version comes from src/base/version.h and the date from the last commit, so the
# same sources give the same packages.
DEB       := $(BUILD)/deb
DEB_STAGE := $(DEB)/cairn
DEB_DATE   = $(shell git log -1 --format=%cD 2>/dev/null || date -R -r src/base/version.h)

.PHONY: deb
deb: ## build the Debian packages into build/deb
	@mk/deps.sh deb
	@$(MAKE) --no-print-directory release
	@$(MAKE) --no-print-directory deb-built

# Packages the build in FROM without compiling anything. The tests pass the development build.
.PHONY: deb-built
deb-built:
	@rm -rf $(DEB)
	@mkdir -p $(DEB_STAGE)
	@cp -r mk/debian $(DEB_STAGE)
	@printf 'cairn (%s) unstable; urgency=medium\n\n  * Version %s.\n\n -- %s  %s\n' '$(VERSION)' '$(VERSION)' \
	  "$$(sed -n 's/^Maintainer: //p' mk/debian/control)" '$(DEB_DATE)' > $(DEB_STAGE)/debian/changelog
	cd $(DEB_STAGE) && CAIRN_SOURCE=$(CURDIR) FROM=$(abspath $(FROM)) dpkg-buildpackage --build=binary --no-sign
	@ls $(DEB)/*.deb

# Not part of the tests, because it needs root and a Debian mirror, and takes minutes.
.PHONY: deb-check
deb-check: ## install the packages of build/deb into a fresh Debian 12 and test them
	@mk/deps.sh deb-check
	@mk/deb-check.sh $(DEB)
