# The import guide against real servers. The gate has only recorded exports and local directories.
# This needs root, and micromamba for Consul and etcd. Debian's NFS server is only unpacked, because
# installing it would start services. It runs in QEMU, as the tests of matrix-kernels do.
IMPORTS := $(abspath $(BUILD))/imports

$(IMPORTS)/conda/bin/consul:
	@command -v micromamba >/dev/null || { \
	  echo "cannot install Consul and etcd: micromamba is not in PATH" >&2; exit 2; }
	@micromamba create --quiet --yes --prefix $(IMPORTS)/conda --override-channels --channel conda-forge consul etcd

$(IMPORTS)/nfs/usr/sbin/exportfs:
	@rm -rf $(IMPORTS)/nfs && mkdir -p $(IMPORTS)/nfs
	@cd $(IMPORTS)/nfs && apt-get -qq -o APT::Sandbox::User=root download nfs-kernel-server rpcbind && \
	  for package in ./*.deb; do dpkg-deb -x $$package . || exit; done

.PHONY: imports-check imports-check-services imports-check-nfs
imports-check: ## system: follow the import guide with real servers of Consul, etcd, GlusterFS and NFS; needs root
	@mk/deps.sh imports kernels
	@$(MAKE) --no-print-directory imports-check-services imports-check-nfs

imports-check-services: $(BINARIES) $(IMPORTS)/conda/bin/consul
	@PATH=$(IMPORTS)/conda/bin:$$PATH $(PROVE) t/matrix/import_services.t

imports-check-nfs: $(BINARIES) $(IMPORTS)/nfs/usr/sbin/exportfs $(BUILD)/kernels/linux-image-amd64/vmlinuz
	@VM_CPUS=1 mk/kernel-vm.sh run $(BUILD)/kernels/linux-image-amd64 \
	  'NFS_PROGRAMS=$(IMPORTS)/nfs/usr/sbin BUILD=$(abspath $(BUILD)) CAIRN_TIME_SCALE=$(KERNEL_TIME_SCALE) perl -It/lib t/matrix/import_nfs.t'
