//! Generates the messages with prost, from the descriptors that `callboard gen` wrote.

fn main() -> std::io::Result<()> {
    let files: &[&[u8]] = include!("gen/incrementor.descriptors.rs");
    let file = files.iter().copied().map(prost::Message::decode).collect::<Result<_, _>>()?;
    prost_build::compile_fds(prost_types::FileDescriptorSet { file })
}
