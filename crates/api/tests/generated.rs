//! Keeps the files in `generated/` equal to what the proto file generates. With `QUORATE_REWRITE=1`,
//! the test writes them. They are in the repository, because the generators and their
//! dependencies would take a fifteenth of a first build.

use prost::Message;
use std::path::Path;

#[test]
fn the_generated_code_matches_the_proto_file() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let fresh = tempfile::tempdir().unwrap();
    let files = protox::compile(["quorate/v1/ledger.proto"], [package.join("proto")]).unwrap();
    // Nodes serve the compiled proto file through gRPC reflection.
    std::fs::write(fresh.path().join("ledger.binpb"), files.encode_to_vec()).unwrap();
    tonic_prost_build::configure().build_transport(true).out_dir(fresh.path()).compile_fds(files).unwrap();
    for name in ["ledger.binpb", "quorate.v1.rs"] {
        let (fresh, kept) = (fresh.path().join(name), package.join("generated").join(name));
        if std::env::var_os("QUORATE_REWRITE").is_some() {
            std::fs::copy(&fresh, &kept).unwrap();
        }
        assert!(
            std::fs::read(fresh).unwrap() == std::fs::read(kept).unwrap(),
            "generated/{name} is out of date: run QUORATE_REWRITE=1 cargo test --workspace --test generated"
        );
    }
}
