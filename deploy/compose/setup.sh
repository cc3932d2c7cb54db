#!/bin/sh
# Creates a ledger if all volumes are empty. Compose runs this before each start of the replicas.
#
# `node init` is safe here only because the keys are new, and so have never voted. An empty volume
# beside others that are not is a lost disk, and stays empty.
set -eu
members="alice bob carol dave"
user=65532:65532

if [ -e client/unfinished ]; then
  echo "the first start was interrupted: run 'docker compose down --volumes', and start again" >&2
  exit 1
fi
if [ -e archives/unfinished/ready ]; then
  echo "a reopening was interrupted: run 'docker compose run --rm tools sh /reopen.sh'" >&2
  exit 1
fi
if [ -n "$(find . -type f -print -quit)" ]; then
  if [ -z "$(find alice bob carol dave -type f -print -quit)" ]; then
    echo "no member is left, but other volumes or BACKUP_FOLDER have files: reopen the ledger from" \
      "its backup (docs/operate/compose.md), or move these files away" >&2
    exit 1
  fi
  # A new volume belongs to root, but `node recover` must write to it.
  for name in $members; do chown $user "$name/data"; done
  chown $user backups
  echo "the ledger exists"
  exit
fi

touch client/unfinished
quorate -q key new --out client/client.pem > client/client.pub
quorate -q key new --role operator --out client/operator.pem > client/operator.pub
set -- --client app=client/client.pub --operator admin=client/operator.pub
for name in $members; do
  quorate -q key new --role replica --out "$name"
  set -- "$@" --member "$name/member.toml@$name:7238"
done
# Only this machine reaches the ports, so a first try needs neither a certificate nor a key to read.
quorate genesis new --name compose --registry closed --plain --out client/genesis.toml "$@"
for name in $members; do
  # `node recover` needs a client's key.
  cp client/genesis.toml client/client.pem "$name"
  printf '[node]\ngenesis = "genesis.toml"\n\n[api]\nlisten = "0.0.0.0:7238"\n' > "$name/quorate.toml"
  quorate node init --dir "$name"
done
chown -R $user ./*
rm client/unfinished
