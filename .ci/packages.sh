# shellcheck shell=bash
# Functions that install programs. A script sets `dir` to its folder below target/, and sources this file.

fail() { echo "$*" >&2 && exit 1; }
apt_install() { apt-get update -q && apt-get install -y -q --no-install-recommends "$@"; }
npm_install() { npm ci --no-audit --no-fund --loglevel error; }

# Installs Debian's PostgreSQL, but starts no server.
install_postgres() {
  ! compgen -G '/usr/lib/postgresql/*/bin/initdb' > /dev/null || return 0
  local setting=/etc/postgresql-common/createcluster.d/quorate.conf
  install -D -m 644 <(echo 'create_main_cluster = false') $setting
  apt_install postgresql
  rm $setting
}

# Installs Debian's PgBouncer, but starts no service, neither now nor at the next boot.
install_pgbouncer() (
  [ ! -x /usr/sbin/pgbouncer ] || return 0
  policy=/usr/sbin/policy-rc.d
  if [ ! -e $policy ]; then
    trap 'rm $policy' EXIT
    install -m 755 <(printf '#!/bin/sh\nexit 101\n') $policy
  fi
  apt_install pgbouncer
  update-rc.d pgbouncer disable
)

# from_conda PACKAGE VERSION PROGRAM
from_conda() {
  [ ! -x "$dir/$1-$2/bin/$3" ] || return 0
  command -v micromamba > /dev/null || fail "micromamba is missing, and $3 comes from conda-forge: install micromamba"
  rm -rf "${dir:?}/$1-$2"
  micromamba create -q -y -p "$dir/$1-$2" -c conda-forge "$1=$2"
}

# venv FOLDER FILE makes an environment for Python. It begins anew when the requirements in FILE have changed, since
# pip removes no package.
venv() {
  ! cmp -s "$2" "$1/requirements" || return 0
  python3 -c 'import ensurepip' 2> /dev/null || apt_install python3-venv
  python3 -m venv --clear "$1"
  cp "$2" "$1/requirements"
}
