#!/usr/bin/env bash
# Made the samples in this folder: make.sh PROGRAM FOLDER. They are frozen, so a new format gets a new folder.
set -euo pipefail
program=$(realpath "$1") out=$(realpath "$2") work=$(mktemp -d)
q() { "$program" -q --timeout 60s "$@"; }
height() { q -o json "$@" | jq .height; }
cd "$work"
trap 'cd "$work" && q testnet down net; rm -rf "$work"' EXIT
q testnet new net --checkpoint-every 8
q testnet up net --detach
cd net

rotate() { q member rotate --dir "$1" --key keys/operator.pem --wait; }
q kv put loan/1 asked
granted=$(height kv put loan/1 granted)
q kv put loan/2 asked
q kv put other hidden
q topic append log first
q kv list loan/ --receipt "$out/list-epoch-0.json"
rotate node0
# A page of changes covers 1,024 blocks at most, so the history has two.
until [ "$(height kv put other hidden)" -gt 1030 ]; do q tx bench -c 1 -d 1s --warmup 1ms > /dev/null; done
rotate node1
q kv put loan/1 repaid
q topic append log second
q kv list loan/ --receipt "$out/list.json"
q history loan/1 --receipt "$out/history.json"
q history --topic log --receipt "$out/topic.json"
q kv get loan/1 --at "$granted" --receipt "$out/value.json"
q kv get loan/2 --at "$granted" --receipt "$out/absent.json" || [ $? = 3 ]
cp genesis.toml "$out"
