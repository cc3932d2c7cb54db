//! Writes the seed inputs to a directory of corpora: `write-seeds tests/fuzz/corpus`.

use std::path::PathBuf;

fn main() -> std::io::Result<()> {
    let root = PathBuf::from(std::env::args().nth(1).unwrap_or_else(|| "tests/fuzz/corpus".to_owned()));
    for (target, name, bytes) in quorate_fuzz_targets::seeds::all() {
        std::fs::create_dir_all(root.join(target))?;
        std::fs::write(root.join(target).join(name), bytes)?;
    }
    Ok(())
}
