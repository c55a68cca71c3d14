//! Finds the npm packages that generated TypeScript imports but the project has not installed.
//!
//! The SDK depends on the protobuf runtime, but the project cannot import that dependency if the SDK is linked or
//! installed with pnpm. Python and Java do not have this problem: any code that can import the SDK can import its
//! dependencies.

use std::path::Path;

use crate::lang::{OutputFile, typescript};

/// Returns the packages that `files` import and that Node.js would not find from `folder`.
pub(crate) fn uninstalled(folder: &Path, files: &[OutputFile]) -> Vec<String> {
    // Node.js resolves from a file's real path.
    let Ok(folder) = folder.canonicalize() else { return Vec::new() };
    let is_above = |path: &str| folder.ancestors().any(|above| above.join(path).exists());
    // Yarn's Plug'n'Play has no `node_modules` to check, and reports missing dependencies itself.
    if is_above(".pnp.cjs") {
        return Vec::new();
    }
    let is_imported = |package: &&str| {
        let import = format!("from \"{package}");
        files.iter().any(|file| file.path.ends_with(".ts") && file.content.contains(&import))
    };
    let imported = [typescript::SDK, typescript::PROTOBUF].into_iter().filter(is_imported);
    imported.filter(|it| !is_above(&format!("node_modules/{it}"))).map(str::to_owned).collect()
}
