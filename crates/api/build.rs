//! Generates the gRPC code from the proto file. `protox` compiles that file, so `protoc` need not
//! be installed.

use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = "proto";
    println!("cargo:rerun-if-changed={root}");
    let files = protox::compile(["quorate/v1/ledger.proto"], [root])?;
    // Save the compiled proto file, so that nodes can serve it through gRPC reflection.
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("ledger.binpb"), files.encode_to_vec())?;
    tonic_prost_build::configure().build_transport(true).compile_fds(files)?;
    Ok(())
}
