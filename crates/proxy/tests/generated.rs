//! Keeps the files in `generated/` equal to what the proto files generate. With `QUORATE_REWRITE=1`,
//! the test writes them. They are in the repository so that a build needs no generator.

use prost::Message;
use std::path::Path;

const PACKAGES: [&str; 4] = ["mvccpb", "etcdserverpb", "v3lockpb", "v3electionpb"];

#[test]
fn the_generated_code_matches_the_proto_files() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let fresh = tempfile::tempdir().unwrap();
    let mut files =
        protox::compile(PACKAGES.map(|name| format!("{name}.proto")), [package.join("proto")]).unwrap();
    files.file.iter_mut().for_each(|file| file.source_code_info = None);
    // The JSON routes read the compiled proto files.
    std::fs::write(fresh.path().join("etcd.binpb"), files.encode_to_vec()).unwrap();
    tonic_prost_build::configure()
        .build_transport(false)
        .client_mod_attribute(".", "#[cfg(test)]")
        .out_dir(fresh.path())
        .compile_fds(files)
        .unwrap();
    for name in PACKAGES.map(|name| format!("{name}.rs")).into_iter().chain(["etcd.binpb".into()]) {
        let (fresh, kept) = (fresh.path().join(&name), package.join("generated").join(&name));
        if std::env::var_os("QUORATE_REWRITE").is_some() {
            std::fs::copy(&fresh, &kept).unwrap();
        }
        assert!(
            std::fs::read(fresh).unwrap() == std::fs::read(kept).unwrap(),
            "generated/{name} is out of date: run QUORATE_REWRITE=1 cargo test --workspace --test generated"
        );
    }
}
