//! Writes the expression that `src/files.rs` includes: the path, the media type and the text of each
//! file that a browser may load.

use std::path::Path;

/// The kinds of files that the console serves.
const MEDIA_TYPES: [(&str, &str); 4] = [
    (".html", "text/html; charset=utf-8"),
    (".css", "text/css; charset=utf-8"),
    (".js", "text/javascript; charset=utf-8"),
    (".svg", "image/svg+xml"),
];
/// The parts of the SDK that the page never loads: those for Node.js, and those that open sealed values.
const UNUSED: [&str; 4] = ["/sdk/node.js", "/sdk/node", "/sdk/sealed.js", "/sdk/sealed"];

fn main() {
    println!("cargo:rerun-if-changed=page");
    assert!(
        Path::new("page/sdk/index.js").is_file(),
        "page/sdk must be a symbolic link to the JavaScript client: clone with `git -c core.symlinks=true`"
    );
    let mut entries = Vec::new();
    add_files("", &mut entries);
    entries.sort();
    let list = Path::new(&std::env::var_os("OUT_DIR").expect("Cargo sets OUT_DIR")).join("files.rs");
    std::fs::write(list, format!("&[\n{}]\n", entries.concat())).expect("OUT_DIR must be writable");
}

/// Adds the files below `folder` of the page. Follows the link to the SDK.
fn add_files(folder: &str, entries: &mut Vec<String>) {
    for entry in std::fs::read_dir(format!("page{folder}")).expect("the page's folders must be readable") {
        let entry = entry.expect("the page's folders must be readable");
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{folder}/{name}");
        if name.starts_with('.') || name == "node_modules" || UNUSED.contains(&path.as_str()) {
            continue;
        }
        if entry.path().is_dir() {
            add_files(&path, entries);
        } else if let Some((_, kind)) = MEDIA_TYPES.iter().find(|(ending, _)| name.ends_with(ending)) {
            let file = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/page\", {path:?})");
            entries.push(format!("    ({path:?}, {kind:?}, include_str!({file})),\n"));
        }
    }
}
