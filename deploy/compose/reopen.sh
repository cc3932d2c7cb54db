#!/bin/sh
# Reopens the ledger, and gives the new one the members' volumes. What they held goes into archives/.
# Takes the sources and options of `quorate reopen all`. If it is interrupted, run it again.
set -eu
members="alice bob carol dave"
work=archives/unfinished
# What the program notes about a reopening must outlast this container.
export TMPDIR="$PWD/archives" XDG_STATE_HOME="$PWD/client/state"
fail() { echo "$*" >&2 && exit 1; }

exec 9< archives
flock -n 9 || fail "another reopening runs: wait for it"
for name in $members; do
  [ ! -d "$name/data/wal" ] || flock -n "$name/data/wal" true || fail "$name still runs: docker compose stop"
done
[ -e client/client.pem ] || fail "the volume client has no client.pem: copy it back (docs/operate/compose.md)"
trap 'chown -R 65532:65532 $members client' EXIT

if [ ! -e $work/ready ]; then
  # This script takes the steps that grep hides. The question must follow the report, so both pass through grep.
  {
    set +e
    QUORATE_GENESIS=client/genesis.toml quorate reopen all --out $work/new "$@" 2>&1
    echo $? > /tmp/code
  } | grep --line-buffered -Ev '^next: (move each directory|start each node|give the clients)'
  read -r code < /tmp/code
  [ "$code" = 0 ] || exit "$code"
  touch $work/ready
fi

# No node starts without quorate.toml, so that file leaves first and arrives last. A member that has it
# together with its new keys may have voted, and must not get its first directory again.
install_member() {
  new=$work/new/$1
  if [ -e "$1/quorate.toml" ] && cmp -s "$1/vote.pem" "$new/vote.pem"; then return; fi
  if [ ! -d "$work/$1" ]; then
    rm -rf $work/draft
    cp -a "$1" $work/draft
    sync -f $work
    mv $work/draft "$work/$1"
    sync -f $work
  fi
  rm -f "$1/quorate.toml"
  find "$1" -mindepth 1 ! -path "$1/data" -delete
  [ -d "$new" ] || return 0
  find "$new" -mindepth 1 -maxdepth 1 ! -name quorate.toml -exec cp -a -t "$1" client/client.pem {} +
  cp "$new/quorate.toml" "$1/draft"
  sync -f "$1" "$1/data"
  mv "$1/draft" "$1/quorate.toml"
  sync -f "$1"
}

number=1
while [ -e archives/$number ] || [ -e backups/before-$number ]; do number=$((number + 1)); done
if [ ! -e $work/installed ]; then
  for name in $members; do install_member "$name"; done
  cp $work/new/genesis.toml client
  # A backup holds one ledger.
  [ ! -e backups/latest ] || mv backups/latest backups/before-$number
  sync -f client backups
  touch $work/installed
  sync -f $work
fi
for name in $members; do rm -rf "$work/new/$name"; done
mv $work archives/$number
echo "the volumes hold the new ledger, and archives/$number the old one; start it: docker compose up --wait"
echo "next: give clients on the host the new genesis: docker compose cp alice:/data/genesis.toml FOLDER"
