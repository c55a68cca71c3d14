//! Compiles the bench's services with protox, so that no `protoc` is needed.

use std::{env, error::Error, fs, path::Path};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(["echo.proto"], ["proto"])?;
    tonic_prost_build::configure().build_transport(false).bytes(".").compile_fds(descriptors)?;
    let mut orders = protox::Compiler::new(["proto", "../../proto"])?;
    orders.include_imports(true).open_file("orders.proto")?;
    fs::write(
        Path::new(&env::var("OUT_DIR")?).join("orders.binpb"),
        orders.encode_file_descriptor_set(),
    )?;
    Ok(())
}
