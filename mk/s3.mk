# The S3 server for t/backup/807_offsite_s3.t. Debian has no package of SeaweedFS.
WEED := $(abspath $(BUILD))/seaweedfs/bin/weed
$(WEED):
	@command -v micromamba >/dev/null || { \
	  echo "cannot install SeaweedFS: micromamba is not in PATH" >&2; exit 2; }
	@micromamba create --quiet --yes --prefix $(abspath $(BUILD))/seaweedfs --override-channels --channel conda-forge seaweedfs=4.18

.PHONY: s3-server
s3-server: $(WEED) ## test: install SeaweedFS, on which the off-site copy is tested
