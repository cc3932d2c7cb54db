"""Takes each server of a released ledger to the new program and back, under load and with no conversion.

The ledger has a proxy, an open trade, sealed values and a SQL follower.

`.ci/full upgrades` runs this. QUORATE_OLD names the released program, QUORATE_OLD_PYTHON and QUORATE_OLD_JS the
folders of its clients, and QUORATE the new program. PATH must lead to etcdctl, and QUORATE_WASM_RUST to a Rust
that builds contracts. `installation` has the servers, `load` the clients, and `story` the steps and checks.
"""
