#!/bin/sh
# Builds the program, and packs it with its licences, the systemd units, completions, manual pages
# and the alert rules. Prints the path of the archive. Needs cargo and GNU tar.
#
#   deploy/release.sh                  for this machine, and a C library that is at least as new as its own
#   deploy/release.sh x86_64|aarch64   for Linux with glibc 2.28 or newer. Needs cargo-zigbuild, and Rust's target
#
# It also puts the Python package beside the archive: a wheel for the same platform, and the sources. That needs
# maturin, or Python to install it. A first argument --no-python leaves the package out.
#
# The program itself prints the completions and manual pages. If this machine cannot run it, the script builds a
# second one, unless QUORATE names a program of the same version.
set -eu
cd "$(dirname "$0")/.."

target=${CARGO_TARGET_DIR:-target}
here=$(uname -m)-$(uname -s | tr '[:upper:]' '[:lower:]')
python=yes
[ "${1:-}" != --no-python ] || { python= && shift; }
case $#:${1:-} in
  0:)
    platform=$here program=$target/dist/quorate
    cargo build --profile dist --locked -p quorate >&2
    ;;
  1:x86_64 | 1:aarch64)
    platform=$1-linux program=$target/$1-unknown-linux-gnu/dist/quorate
    command -v cargo-zigbuild > /dev/null ||
      { echo "cargo-zigbuild is missing, which links for glibc 2.28: run pip install cargo-zigbuild" >&2 && exit 1; }
    cargo zigbuild --profile dist --locked -p quorate --target "$1-unknown-linux-gnu.2.28" >&2
    ! grep -aqE 'GLIBC_2\.(29|[3-9][0-9])' "$program" || { echo "$program needs a newer glibc than 2.28" >&2 && exit 1; }
    ;;
  *) echo "usage: deploy/release.sh [--no-python] [x86_64|aarch64]" >&2 && exit 2 ;;
esac

quorate() {
  if [ "$platform" = "$here" ]; then
    "$program" "$@"
  elif [ -n "${QUORATE:-}" ]; then
    "$QUORATE" "$@"
  else
    cargo run --quiet --locked --bin quorate -- "$@"
  fi
}
version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
[ "$(quorate --version | cut -d ' ' -f 2)" = "$version" ] ||
  { echo "${QUORATE:-the program} does not run, or is not version $version" >&2 && exit 1; }
name=quorate-$version-$platform

files=$(mktemp -d)
trap 'rm -rf "$files"' EXIT
root=$files/$name
mkdir -p "$root/bin" "$root/systemd" "$root/completions" "$root/man/man1" "$root/prometheus"
cp "$program" "$root/bin/"
cp CHANGELOG.md LICENSE-APACHE LICENSE-MIT "$root/"
cp deploy/systemd/*.service "$root/systemd/"
cp deploy/prometheus/alerts.yml "$root/prometheus/"
quorate completions bash > "$root/completions/quorate.bash"
quorate completions zsh > "$root/completions/_quorate"
quorate completions fish > "$root/completions/quorate.fish"
quorate man --out "$root/man/man1"

archive=$target/$name.tar.gz
tar -C "$files" --sort=name --owner=0 --group=0 --numeric-owner -czf "$archive" "$name"
echo "$archive"

[ -n "$python" ] || exit 0
if ! command -v maturin > /dev/null; then
  { python3 -m venv "$target/maturin" && "$target/maturin/bin/pip" install --quiet 'maturin>=1.9,<2'; } >&2 ||
    { echo "maturin is missing, which packs the Python package: install it, or pass --no-python" >&2 && exit 1; }
  PATH=$(cd "$target/maturin/bin" && pwd):$PATH
fi
[ $# = 0 ] || set -- --zig --target "$1-unknown-linux-gnu" --compatibility manylinux_2_28
maturin sdist --manifest-path crates/client/python/Cargo.toml --out "$target" >&2
maturin build --manifest-path crates/client/python/Cargo.toml --out "$target" --release --locked "$@" >&2
