//! Runs `quorate-bench worst` with small blocks. The benchmark fails unless each block is valid and
//! its transactions end as intended.

use std::process::Command;

#[test]
fn every_costly_block_is_built_and_executed() {
    let mut bench = Command::new(env!("CARGO_BIN_EXE_quorate-bench"));
    let output = bench.args(["worst", "--shrink", "100", "--runs", "1"]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let table = String::from_utf8(output.stdout).unwrap();
    assert!(table.lines().count() > 30 && !table.contains("NaN"), "{table}");
}
