//! Rebuilds the CLI when a project template is added, which `include_dir!` does not notice.

fn main() {
    println!("cargo::rerun-if-changed=templates");
}
