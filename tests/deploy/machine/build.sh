#!/usr/bin/env bash
# Installs Debian into FOLDER, unless this version of the script has done so. Needs root and mmdebstrap.
#
#   FOLDER/root          Debian 13 with systemd, Docker and OpenSSH, which support/machine.py boots
#   FOLDER/debian.tar    Debian 12, as in the image debian:bookworm-slim
#   FOLDER/postgres.tar  Debian 13 with PostgreSQL 17, whose user has the number that it has in the official image
set -euo pipefail
folder=$1
! cmp -s "$0" "$folder/recipe" || exit 0
rm -rf "$folder"
# Below it lie setuid programs, and the private keys of sshd.
install -d -m 700 "$folder"

apt-get update -q
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
[ -n "$mirror" ] || { echo "apt knows no mirror of Debian: add one to its sources" >&2 && exit 1; }

# bootstrap RELEASE TARGET OPTION...
bootstrap() {
  unshare --mount --pid --uts --ipc --kill-child --mount-proc mmdebstrap --mode=root --variant=essential \
    --dpkgopt=force-unsafe-io --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
    "${@:3}" "$1" "$folder/$2" "deb $mirror $1 main"
}

bootstrap trixie root \
  --include=systemd,systemd-sysv,systemd-container,dbus,login,mount,passwd,procps,mawk \
  --include=docker.io,docker-cli,docker-buildx,docker-compose,iptables \
  --include=curl,dnsmasq-base,iproute2,openssh-client,openssh-server
# These would reach for the kernel, the disks or the console, which belong to the host.
chroot "$folder/root" systemctl mask systemd-{sysctl,binfmt,modules-load,pstore}.service fstrim.timer console-getty.service
# Most machines need no Docker.
chroot "$folder/root" systemctl disable docker.service containerd.service
chroot "$folder/root" systemctl enable systemd-networkd.service

bootstrap bookworm debian.tar
bootstrap trixie postgres.tar --include=postgresql-17 \
  --essential-hook='echo "postgres:x:999:999::/var/lib/postgresql:/bin/sh" >> "$1/etc/passwd"' \
  --essential-hook='echo "postgres:x:999:" >> "$1/etc/group"' \
  --essential-hook='mkdir "$1/etc/postgresql-common"' \
  --essential-hook='echo "create_main_cluster = false" > "$1/etc/postgresql-common/createcluster.conf"'

cp "$0" "$folder/recipe"
