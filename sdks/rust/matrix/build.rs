//! Generates the messages of the generator's proto matrix, and adds each actor file to the module of its package.

use std::{collections::BTreeSet, env, error::Error, fs, io::Write, path::Path};

use prost_types::{FileDescriptorProto, FileDescriptorSet};

fn main() -> Result<(), Box<dyn Error>> {
    let lists: &[&[&[u8]]] = &include!("gen/all.rs");
    let unique = BTreeSet::from_iter(lists.concat()).into_iter();
    let files: Vec<FileDescriptorProto> =
        unique.map(prost::Message::decode).collect::<Result<_, _>>()?;
    let set = FileDescriptorSet { file: files.clone() };
    prost_build::Config::new().include_file("modules.rs").compile_fds(set)?;
    for file in files {
        let name = format!("gen/{}", file.name().replace(".proto", ".actor.rs"));
        let Ok(actors) = fs::canonicalize(name) else { continue };
        let module = format!("{}.rs", file.package.as_deref().unwrap_or("_"));
        let module = Path::new(&env::var("OUT_DIR")?).join(module);
        writeln!(fs::File::options().append(true).open(module)?, "include!({actors:?});")?;
    }
    Ok(())
}
