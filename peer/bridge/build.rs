//! Generates the code for the gRPC services that Sorcha calls. Compiles the `.proto` files with `protox`, so
//! that `protoc` is not needed.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files = ["discovery.proto", "communication.proto", "docket_sync.proto"];
    let descriptors = protox::compile(files, ["proto"])?;
    // Clients are generated too: the tests use them in place of Sorcha's services.
    tonic_prost_build::configure().compile_fds(descriptors)?;
    Ok(())
}
