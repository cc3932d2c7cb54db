#!/bin/sh
# Builds the program, and packs it with its licences, the systemd units, completions, manual pages
# and the alert rules. Prints the path of the archive. Needs cargo and GNU tar.
set -eu
cd "$(dirname "$0")/.."

cargo build --profile dist --locked -p quorate >&2
target=${CARGO_TARGET_DIR:-target}
program=$target/dist/quorate
version=$("$program" --version | cut -d ' ' -f 2)
name=quorate-$version-$(uname -m)-$(uname -s | tr '[:upper:]' '[:lower:]')

files=$(mktemp -d)
trap 'rm -rf "$files"' EXIT
root=$files/$name
mkdir -p "$root/bin" "$root/systemd" "$root/completions" "$root/man/man1" "$root/prometheus"
cp "$program" "$root/bin/"
cp LICENSE-APACHE LICENSE-MIT "$root/"
cp deploy/systemd/*.service "$root/systemd/"
cp deploy/prometheus/alerts.yml "$root/prometheus/"
"$program" completions bash > "$root/completions/quorate.bash"
"$program" completions zsh > "$root/completions/_quorate"
"$program" completions fish > "$root/completions/quorate.fish"
"$program" man --out "$root/man/man1"

archive=$target/$name.tar.gz
tar -C "$files" --sort=name --owner=0 --group=0 --numeric-owner -czf "$archive" "$name"
echo "$archive"
