#!/usr/bin/env bash
# Installs a virtual machine into FOLDER, unless this version of the script has done so. Needs root and mmdebstrap.
#
#   FOLDER/qemu     Debian 13's qemu with its libraries
#   FOLDER/vmlinuz  Debian 13's kernel
#   FOLDER/root     a disk with Debian 13 and containerd, which mounts a second disk at /srv, and runs /srv/node.sh
set -euo pipefail
folder=$1
! cmp -s "$0" "$folder/recipe" || exit 0
rm -rf "$folder"
install -d -m 700 "$folder"

apt-get update -q
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)

# bootstrap TARGET VARIANT PACKAGES
bootstrap() {
  unshare --mount --pid --uts --ipc --kill-child --mount-proc mmdebstrap --mode=root --variant="$2" --include="$3" \
    --dpkgopt=force-unsafe-io trixie "$folder/$1" "deb $mirror trixie main"
}

bootstrap qemu extract qemu-system-x86
bootstrap files essential \
  linux-image-cloud-amd64,tiny-initramfs,kmod,mount,procps,iproute2,nftables,containerd,crun,containernetworking-plugins
cd "$folder"
mv files/boot/vmlinuz-* vmlinuz
install /dev/stdin files/init << 'EOF'
#!/bin/sh -e
export PATH=/usr/sbin:/usr/bin
mount -t proc none /proc
mount -t sysfs none /sys
mountpoint -q /dev || mount -t devtmpfs none /dev
modprobe virtio_blk
mount /dev/vda /srv
exec /srv/node.sh
EOF
mke2fs -q -t ext4 -d files root 8G
rm -r files
cd - > /dev/null
cp "$0" "$folder/recipe"
