#!/bin/sh
# Starts PostgreSQL on its Unix socket only. Whoever mounts that socket is the user quorate, who owns the
# copy and is no superuser. This replaces the image's script, which demands a password or trusts everybody.
set -eu

if [ ! -d "$PGDATA" ]; then
  # An interrupted start must not leave a server without its database.
  draft=$PGDATA.draft
  rm -rf "$draft"
  initdb --pgdata "$draft" --encoding UTF8 --locale C.UTF-8 --auth reject --no-instructions
  printf '%s\n' 'local all postgres peer' 'local all quorate trust' > "$draft/pg_hba.conf"
  printf '%s\n' 'create user quorate' 'create database quorate owner quorate' |
    postgres --single -D "$draft" -c exit_on_error=on postgres > /dev/null
  sync -f "$draft"
  mv "$draft" "$PGDATA"
fi
exec postgres -c listen_addresses=
