#!/usr/bin/env bash
# Writes ledgers of an older version, each as an archive of a stopped testnet of four replicas. Every
# later version must open and continue them: tests/cluster/promises/stored_ledgers.rs and
# crates/examples/tests/panics.rs test this. Never change an archive. A version that changes the
# format on disk gets a new directory. The private keys in the archives are used only in these tests.
#
# The archives in format-1 are from commit 244d9de. With this commit checked out and built in
# ../old, these commands write them:
#
#   cp crates/examples/tests/panics.rs ../old/crates/examples/tests/
#   printf '\n[[test]]\nname = "panics"\nharness = false\n' >> ../old/crates/examples/Cargo.toml
#   (cd ../old && cargo test -p quorate-examples --test panics --no-run)
#   QUORATE=../old/target/debug/quorate CARELESS=../old/target/debug/deps/panics-* tests/ledgers/make.sh format-1
#
# The archive in format-3 is from the commit "Keep the certified state on disk":
#
#   QUORATE=target/release/quorate tests/ledgers/make.sh format-3
#
# The key in reader-key is from `quorate reader new --passphrase-file`, with "a long passphrase".
#
# The archive in format-4 is from the commit "Salt the frames of the log", and is made in the same way.
#
# The archive in format-5 is from the commit "Give long frames a quick checksum", and is made in the same way.
#
# The archive in rules-4 fixes what version 4 of the rules computes. It is from the commit "Store a
# ledger with both sums of usage", and is made in the same way.
#
# The archive in rules-5 does the same for version 5. It is from the commit "Store the sample
# of version 5 with its final prices".
#
# The archive in rules-6 does the same for version 6. It is from the commit "Store a sample of version 6
# of the rules", and needs Rust's target for WebAssembly and Python's package wasmtime.
# rules-6/token.txt is the source of that token, which the tests of trades build with the present SDK.
#
# The archive in rules-7 does the same for version 7. It is from the commit "Publish version 7 of the rules",
# and has the same needs.
#
# The archive in sql-2 has a ledger and its SQL copy of layout 2. It is from the commit "Keep a sample of the SQL
# copy's second layout", and tests/cluster/promises/old_copies.rs opens it.
#
# format-4/reopened.tar.gz has single files from `quorate reopen all`, on a testnet with the entry "a" in
# the topic "t". crates/storage/src/opening/tests.rs opens them.
#
# Each archive in backups has a backup that the commit in its name has made, beside the node that it is from.
# tests/cluster/promises/stored_backups.rs opens them. With that commit built in ../old:
#
#   QUORATE=../old/target/debug/quorate tests/ledgers/make.sh backups 244d9de
#
# backups/recorded.tar.gz is from the commit "Record where a backup begins and ends".
#
# The archive in release-0.2 is a pair from commit 242e14db. The one in release-0.4 is from commit 5399887c, and
# has a held raise, a receipt and a sealed value. They are made as the one in format-3 is.
#
# The archive in genesis-3 fixes what a genesis of format 3 and its changes compute. It is from the commit "Store a
# ledger with a genesis of format 3", and is made as the one in format-3 is.
#
# given-up/given-up is from `quorate node give-up --dir node0 --up-to 17` on format-1/pruned.
# crates/storage/src/blocks/absence.rs opens it.
#
# The script needs bash, python3, openssl and tar.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
quorate=$(realpath "$QUORATE")
careless=$(realpath "${CARELESS:-$QUORATE}")
export CARELESS_IS_THE_PROGRAM=1
into=$here/${1:?name the format, as in format-1}
work=$(mktemp -d)
export CARGO_HOME=${CARGO_HOME:-$HOME/.cargo} RUSTUP_HOME=${RUSTUP_HOME:-$HOME/.rustup} HOME=$work
trap 'cd /; for net in "$work"/*/; do "$quorate" -q testnet down "$net" 2> /dev/null || true; done; rm -rf "$work"' EXIT
mkdir -p "$into"

q() { "$quorate" -q "$@" > /dev/null; }
# Runs a command that may fail. Some commands fail on purpose, because the archive must also contain
# failed operations.
try() { "$quorate" -q "$@" > /dev/null 2>&1 || true; }
epoch() { "$quorate" -q -o json member list | python3 -c 'import json, sys; print(json.load(sys.stdin)["epoch"])'; }
height() { "$quorate" -q -o json status | python3 -c 'import json, sys; print(min(node["stable"] for node in json.load(sys.stdin)["nodes"]))'; }
until_true() { for _ in $(seq 600); do "$@" && return; sleep 0.1; done; echo "$* does not become true" >&2; exit 1; }
begun() { [ "$(epoch)" -ge "$1" ]; }
stable() { [ "$(height)" -ge "$1" ]; }
pack() {
  cd "$work" && q testnet down "$1"
  rm -f "$1"/*.log "$1"/node*/*.log "$1"/*.sock "$1"/testnet.lock
  tar --sort=name --owner=0 --group=0 --numeric-owner --mtime=@0 -c "$1" | gzip -9n > "$into/$1.tar.gz"
}

# A ledger with the files that format 3 adds: pages, index files and places of blocks. Format 4
# adds the salt of the log, and format 5 quick checksums.
if [[ $1 == format-[345] ]]; then
  addresses=([3]=127.77.108.1 [4]=127.77.241.1 [5]=127.77.242.1)
  address=${addresses[${1#format-}]}
  cd "$work"
  q testnet new paged --address "$address" --base-port 18080 --checkpoint-every 8
  for node in 0 1 2 3; do printf '\n[storage]\nblock-file-mib = 1\n' >> "paged/node$node/quorate.toml"; done
  q testnet up paged --detach
  cd paged
  q topic append journal first-entry
  for number in $(seq 20); do q kv put long "$(printf '%060000d' "$number")"; done
  for number in $(seq 40); do q kv put "key/$number" "$number"; done
  until_true test -e node0/data/blocks/0000000000000001.places
  pack paged
  exit
fi

# A ledger with roles, budgets, usage, refusals and a pending proposal. One member keeps it small.
if [ "$1" = rules-4 ]; then
  cd "$work"
  q testnet new roles -n 1 --allow-crash-only --address 127.77.253.1 --base-port 18530 --checkpoint-every 8
  q testnet up roles --detach
  cd roles
  operator() { q --key keys/operator.pem "$@"; }
  refused() { ! "$quorate" -q "$@" > /dev/null 2>&1; }
  operator client add acme "$("$quorate" -q key new --out first.pem)"
  operator role allow acme write 'acme/*'
  operator role allow acme append orders
  operator role allow acme lock 'a..m'
  operator role allow auditor read --all-apps
  operator role give acme acme client
  operator role give auditor client
  operator role take acme client
  operator role revoke default all
  operator role budget default 1KiB
  operator role budget acme 1MiB
  q key new --out acme.pem
  q --key first.pem client rotate --to acme.pem
  q --key acme.pem kv put acme/price 3
  q --key acme.pem kv put acme/offer 2 --ttl 1h
  q --key acme.pem topic append orders first-entry
  q --key acme.pem lock job -- true
  refused --key acme.pem kv put beta/price 3
  refused kv put acme/long "$(printf '%02000d' 0)"
  operator operator add second "$("$quorate" -q key new --role operator --out second.pem)"
  operator operator approvals 2
  operator role budget acme unlimited
  for number in $(seq 8); do q --key acme.pem kv put acme/count "$number"; done
  pack roles
  exit
fi

# A ledger with bundles of `coord`, some of them from a client with a narrow role and a budget.
if [ "$1" = rules-5 ]; then
  cd "$work"
  q testnet new coord -n 1 --allow-crash-only --address 127.77.255.1 --base-port 18550 --checkpoint-every 8
  q testnet up coord --detach
  cd coord
  operator() { q --key keys/operator.pem "$@"; }
  operator client add acme "$("$quorate" -q key new --out acme.pem)"
  operator role allow acme write 'acme/*' --app coord
  operator role allow admin write '*' --app coord
  operator role give acme acme
  operator role give admin client
  operator role budget acme 1MiB
  operator role budget admin 1GiB
  operator role revoke default all
  operator role budget default 1KiB
  python3 -B "$here/bundles.py" "$quorate"
  pack coord
  exit
fi

# A ledger with two contracts, an upgrade, a pause, and each way in which a call ends. The reserves record
# the exact fuel of the heavy calls.
if [ "$1" = rules-6 ]; then
  cd "$work"
  q contract new tokens
  python3 -c 'import sys, wasmtime; sys.stdout.buffer.write(wasmtime.wat2wasm(sys.stdin.read()))' \
    < "$here/../../crates/simulator/src/counter.wat" > counter.wasm
  q testnet new contracts -n 1 --allow-crash-only --address 127.77.255.2 --base-port 18550 --checkpoint-every 8
  q testnet up contracts --detach
  cd contracts
  operator() { q --key keys/operator.pem "$@"; }
  operator role budget default 4MiB
  operator contract deploy count --wasm ../counter.wasm
  operator contract deploy tokens --wasm ../counter.wasm
  for payload in a d i p r t h e e e e e h; do try contract call count "$payload"; done
  operator contract pause count
  try contract call count a
  operator contract resume count
  operator contract deploy tokens --source ../tokens --give issuer=client
  q contract call tokens '{"issue":{"amount":100}}'
  q contract call tokens "$(printf '{"issue":{"amount":5}%20000s}' '')"
  try contract call tokens '{"steal":{}}'
  pack contracts
  exit
fi

# A ledger with all that version 7 adds: trades and failed messages, each new import, the small reserves, a pruning,
# a proposal that is out of date, and the wider and upgraded `coord`. The reserves record the exact fuel of heavy calls.
if [ "$1" = rules-7 ]; then
  cd "$work"
  q contract new escrow --template escrow
  assemble() { python3 -c 'import sys, wasmtime; sys.stdout.buffer.write(wasmtime.wat2wasm(sys.stdin.read()))'; }
  assemble < "$here/../../crates/simulator/src/counter.wat" > counter.wasm
  assemble < "$here/imports.wat" > imports.wasm
  q testnet new trades -n 1 --allow-crash-only --address 127.77.255.3 --base-port 18550 --checkpoint-every 8
  q testnet up trades --detach
  cd trades
  operator() { q --key keys/operator.pem "$@"; }
  refused() { ! "$quorate" -q "$@" > /dev/null 2>&1; }
  pay() { printf '{"pay":{"to":"%s","amount":%s,"note":%s}}' "$@"; }
  operator role budget default 64MiB
  operator contract deploy count --wasm ../counter.wasm
  operator contract deploy imports --wasm ../imports.wasm
  operator contract deploy cash --source ../escrow/token --give issuer=client
  operator contract deploy bonds --source ../escrow/token --give issuer=client
  operator contract deploy escrow --source ../escrow
  operator client add buyer "$("$quorate" -q key new --out first.pem)"
  buyer=$("$quorate" -q key new --out buyer.pem)
  q --key first.pem client rotate --to buyer.pem --at-once
  for token in cash bonds; do q contract call $token '{"issue":{"amount":1000}}'; done
  q contract call cash '{"transfer":{"to":"'"$buyer"'","amount":1000}}'
  q contract call bonds "$(pay escrow 10 '{"offer":{"deal":"d7","buyer":"'"$buyer"'","want":["cash",950],"seconds":600}}')"
  take='{"take":{"deal":"d7","want":["bonds",10]}}'
  for to in escrow count none; do refused --key buyer.pem contract call cash "$(pay $to 900 "$take")"; done
  operator contract pause bonds
  refused --key buyer.pem contract call cash "$(pay escrow 950 "$take")"
  operator contract resume bonds
  q --key buyer.pem contract call cash "$(pay escrow 950 "$take")"
  q --key buyer.pem contract call imports once
  refused contract call imports endless
  # These calls arrive together, so the later ones draw on the small reserves, or are busy.
  for _ in $(seq 6); do try contract call count e & done
  wait
  operator contract deploy count --wasm ../imports.wasm
  operator contract prune
  python3 -B "$here/wider_bundles.py" "$quorate"
  operator operator add second "$("$quorate" -q key new --role operator --out second.pem)"
  operator operator approvals 2
  propose() { "$quorate" -q -o json --key keys/operator.pem role budget default "$1" | python3 -c 'import json, sys; print(json.load(sys.stdin)["proposal"])'; }
  early=$(propose 1MiB)
  q --key second.pem proposal approve "$(propose 2MiB)"
  python3 -B -c 'import sys; sys.path.insert(0, sys.argv[1]); from submit import submit
assert submit(sys.argv[2], "second.pem", "members", bytes.fromhex(f"02{sys.argv[3]}00")).returncode == 5' "$here" "$quorate" "$early"
  pack trades
  exit
fi

# A ledger with a copy in SQLite. Layout 2 adds the lifetimes that a transaction has given.
if [ "$1" = sql-2 ]; then
  cd "$work"
  q testnet new copied -n 1 --allow-crash-only --address 127.77.255.4 --base-port 18550 --checkpoint-every 8
  q testnet up copied --detach
  cd copied
  q topic append journal first-entry
  for key in kept gone; do q kv put $key '{"price":3}'; done
  q kv put kept '{"price":4}'
  q kv delete gone
  try kv put kept taken --if-absent
  q tx submit --file - <<< '{"operations":[{"put":{"key":"short","value":"1"}},{"put":{"key":{"hex":"ff00"},"value":"1"}}]}'
  q tx submit --file - <<< '{"operations":[{"expire":{"key":"short","lasts-ms":1000}},{"expire":{"key":{"hex":"ff00"},"lasts-ms":2000}}]}'
  q sql query --db copy.sqlite 'select 1'
  pack copied
  exit
fi

# A backup of two runs, with a change of members between them. The second run adds blocks above the stored state,
# and enough bytes to seal a block file. The node has one more entry than the backup.
if [ "$1" = backups ]; then
  name=${2:?name the commit, as in 244d9de}
  declare -A hosts=([244d9de]=1 [58b0eafc]=2 [00811324]=3 [242e14db]=4 [06e040b4]=5 [5399887c]=6 [recorded]=7)
  cd "$work"
  q testnet new "$name" -n 1 --allow-crash-only --address "127.77.244.${hosts[$name]}" --base-port 18560 --checkpoint-every 16
  q testnet up "$name" --detach
  cd "$name"
  # The two oldest programs copy nothing beyond a checkpoint.
  back_up() {
    if [ "${hosts[$name]}" -le 2 ]; then for number in $(seq 18); do q kv put count "$number"; done; fi
    q backup create backup --dir node0
  }
  q topic append journal first-entry
  back_up
  q member rotate --dir node0 --key keys/operator.pem
  until_true begun 1
  for number in $(seq 5); do q kv put long "$(printf '%060000d' "$number")"; done
  q topic append journal second-entry
  back_up
  q topic append journal third-entry
  pack "$name"
  exit
fi

# A pair, whose standby has every block.
if [ "$1" = release-0.2 ]; then
  cd "$work"
  q testnet new pair --standby --address 127.77.245.1 --base-port 18570 --checkpoint-every 8
  q testnet up pair --detach
  cd pair
  q topic append journal first-entry
  for number in $(seq 12); do q kv put "key/$number" "$number"; done
  pack pair
  exit
fi

# A ledger below the newest rules, whose node holds a raise that a second operator has yet to approve.
if [ "$1" = release-0.4 ]; then
  cd "$work"
  q testnet new held -n 1 --allow-crash-only --operators 2 --address 127.77.245.2 --base-port 18570 --checkpoint-every 8
  q testnet up held --detach --only 0
  cd held
  until_true q status
  q topic append journal first-entry
  q reader new --out reader.pem
  q kv put deal 'price 40' --for @reader.pem.pub --receipt receipt.json
  for number in $(seq 12); do q kv put "key/$number" "$number"; done
  q --key keys/operator.pem rules propose
  pack held
  exit
fi

# A private ledger whose roles are in its genesis. The testnet only supplies the settings and the supervisor's file.
if [ "$1" = genesis-3 ]; then
  cd "$work"
  q testnet new founded -n 1 --allow-crash-only --operators 2 --address 127.77.246.3 --base-port 18590
  cd founded
  rm -r genesis.toml node0/data node0/*.pem
  q key new --role replica --out node0
  public() { "$quorate" -q -o json key show "keys/$1.pem" | python3 -c 'import json, sys; print(json.load(sys.stdin)["public"])'; }
  q genesis new --name founded --plain --allow-crash-only --member node0/member.toml@127.77.246.3:18590 \
    --client "client=$(public client)" --operator "first=$(public operator)" --operator "second=$(public operator2)"
  q node init --dir node0
  q testnet up --detach --only 0
  until_true q --key keys/client.pem block show 1
  q --key keys/client.pem kv put price 3
  q --key keys/client.pem topic append journal first-entry
  pack founded
  exit
fi

# A ledger with all its blocks and every kind of transaction result.
cd "$work"
q testnet new whole --address 127.77.91.1 --base-port 17910 --checkpoint-every 8
q testnet up whole --detach
cd whole
q kv put hello world
q kv put short-lived 1 --ttl 1s
q kv cas hello there --expect world
try kv cas hello nobody --expect world
try kv put hello taken --if-absent
try kv put "$(printf 'k%.0s' $(seq 1500))" 'this key is too long for the first rules'
q kv delete short-lived
for entry in one two three; do q topic append journal "$entry"; done
q lock job -- true
try lock --ttl 5s killed -- sh -c 'read -r _ _ _ lock _ < /proc/$PPID/stat; kill -9 $lock'
python3 "$here/submit.py" "$quorate" keys/client.pem kv 00000001c80005
python3 "$here/submit.py" "$quorate" keys/client.pem members 05000000000002ffffffffffffffff0000000000000000
q member rotate --dir node3 --key keys/operator.pem
until_true begun 1
for number in $(seq 20); do q kv put "after/$number" "$number"; done
until_true stable 24
pack whole

# A ledger whose first blocks were pruned.
cd "$work"
q testnet new pruned --address 127.77.92.1 --base-port 17920 --checkpoint-every 8
for node in 0 1 2 3; do printf '\n[storage]\nretain-blocks = 8\nblock-file-mib = 1\n' >> "pruned/node$node/quorate.toml"; done
q testnet up pruned --detach
cd pruned
for number in $(seq 60); do q kv put "long/$((number % 3))" "$(printf '%060000d' "$number")"; done
for node in 0 1 2 3; do until_true test -e "node$node/data/blocks/base"; done
pack pruned

# A ledger with a transaction on which every replica panics. After a restart, each replica executes
# it and panics again.
cd "$work"
"$careless" -q testnet new panicked --app careless --address 127.77.93.1 --base-port 17930 --checkpoint-every 8 > /dev/null
"$careless" -q testnet up panicked --detach > /dev/null
cd panicked
for payload in abc abd b; do "$careless" -q tx submit --payload "$payload" > /dev/null; done
"$careless" -q --timeout 5s tx submit --payload "" > /dev/null 2>&1 || true
ended() { "$careless" -q -o json testnet status | python3 -c 'import json, sys; sys.exit(any(node.get("pid") for node in json.load(sys.stdin)["nodes"]))'; }
until_true ended
pack panicked
ls -l "$into"
