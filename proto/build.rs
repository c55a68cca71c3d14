//! Compiles the protocol with protox, so that no `protoc` is needed.

use std::{env, error::Error, fs, path::PathBuf};

const FILES: &[&str] = &[
    "callboard/type/v1/type.proto",
    "callboard/gateway/v1/gateway.proto",
    "callboard/host/v1/host.proto",
    "callboard/host/v1/workflow.proto",
    "callboard/control/v1/access.proto",
    "callboard/control/v1/control.proto",
    "callboard/control/v1/data.proto",
    "callboard/control/v1/dead_letters.proto",
    "callboard/control/v1/demand.proto",
    "callboard/control/v1/evolution.proto",
    "callboard/control/v1/insight.proto",
    "callboard/control/v1/node.proto",
    "callboard/control/v1/queries.proto",
    "callboard/control/v1/quotas.proto",
    "callboard/control/v1/schedules.proto",
    "callboard/control/v1/store.proto",
    "callboard/peer/v1/forward.proto",
    "callboard/peer/v1/peer.proto",
    "callboard/peer/v1/store_move.proto",
    "callboard/options/v1/options.proto",
    "callboard/options/v1/permission.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    for file in FILES {
        println!("cargo::rerun-if-changed={file}");
    }
    let mut compiler = protox::Compiler::new(["."])?;
    compiler.include_imports(true).include_source_info(true).open_files(FILES)?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    // Write the raw bytes, because the prost-types structs would drop our custom options.
    fs::write(out.join("callboard.binpb"), compiler.encode_file_descriptor_set())?;
    tonic_prost_build::configure()
        // The generated `connect` constructors would clash with HostService.Connect; channels are made by hand anyway.
        .build_transport(false)
        .bytes(".")
        // Otherwise these messages would make every frame larger.
        .boxed(".callboard.host.v1.HostFrame.frame.workflow_request")
        .boxed(".callboard.host.v1.HostFrame.frame.step_update")
        .boxed(".callboard.host.v1.NodeFrame.frame.step_update_result")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
