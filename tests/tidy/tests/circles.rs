//! Checks that the top modules of some crates do not import each other in a circle.
//!
//! A top module is one that `lib.rs` declares, together with all modules inside it. It imports
//! another if its code has a path that leads there: through `crate::`, through `super::`, or through
//! a name that `lib.rs` imports. Comments and test-only code do not count, and neither do items that
//! `lib.rs` itself defines.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

/// The folders in `crates/` that must have no circle.
const CRATES: &[&str] = &["state", "ledger", "testnet", "console", "cli"];

#[test]
fn top_modules_import_each_other_in_no_circle() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates");
    let mut circles = Vec::new();
    for name in CRATES {
        let imports = imports(&crates.join(name).join("src"));
        assert!(!imports.is_empty(), "found no imports in {name}");
        circles.extend(shortest_circle(&imports).map(|circle| format!("a circle in {name}:\n{circle}")));
    }
    assert!(circles.is_empty(), "{}", circles.join("\n"));
}

/// For each top module: the top modules that it imports, each with the first place that does so.
type Imports = BTreeMap<String, BTreeMap<String, String>>;

/// Reads the crate whose `lib.rs` is in the folder `src`.
fn imports(src: &Path) -> Imports {
    let mut found = Crate { src: src.to_owned(), ..Crate::default() };
    found.read_file(Path::new("lib.rs"), &[]);
    let mut imports = Imports::new();
    for Mention { module, name, file } in &found.mentions {
        assert_ne!(name, "*", "{file} imports all of lib.rs, which hides what it uses");
        let other = if found.top_modules.contains(name) { Some(name) } else { found.root_names.get(name) };
        if let Some(other) = other.filter(|other| found.top_modules.contains(*other) && *other != module) {
            let place = || format!("`{name}` in {file}");
            imports.entry(module.clone()).or_default().entry(other.clone()).or_insert_with(place);
        }
    }
    let hidden = found.root_globs.intersection(&found.top_modules).next();
    assert_eq!(hidden, None, "lib.rs imports all of a module, which hides where names come from");
    imports
}

/// Describes a shortest circle, with one import on each line.
fn shortest_circle(imports: &Imports) -> Option<String> {
    let circle_from = |start| {
        let (mut seen, mut ways) = (BTreeSet::new(), VecDeque::from([vec![start]]));
        while let Some(way) = ways.pop_front() {
            for next in imports.get(way[way.len() - 1]).into_iter().flat_map(BTreeMap::keys) {
                let longer = [&way[..], &[next]].concat();
                if next == start {
                    return Some(longer);
                }
                ways.extend(seen.insert(next).then_some(longer));
            }
        }
        None
    };
    let circle = imports.keys().filter_map(circle_from).min_by_key(Vec::len)?;
    let line = |pair: &[&String]| format!("{} -> {}: {}\n", pair[0], pair[1], imports[pair[0]][pair[1]]);
    Some(circle.windows(2).map(line).collect())
}

/// A path that leads from a top module to `name` in the root of the crate.
struct Mention {
    module: String,
    name: String,
    file: String,
}

#[derive(Default)]
struct Crate {
    src: PathBuf,
    top_modules: BTreeSet<String>,
    /// Each name that `lib.rs` imports, with the module or crate that it comes from.
    root_names: BTreeMap<String, String>,
    /// The modules and crates from which `lib.rs` imports with `*`.
    root_globs: BTreeSet<String>,
    mentions: Vec<Mention>,
}

impl Crate {
    fn read_file(&mut self, file: &Path, module: &[&str]) {
        let text = std::fs::read_to_string(self.src.join(file))
            .unwrap_or_else(|error| panic!("{}: {error}", self.src.join(file).display()));
        self.read(&tokens(&text), file, module);
    }

    /// Reads the body of `module`, and all modules that it declares.
    fn read(&mut self, mut rest: &[&str], file: &Path, module: &[&str]) {
        loop {
            match rest {
                [] => return,
                ["#", "[", "cfg", "(", "test", ")", ..]
                | ["#", "[", "cfg", "(", "all", "(", "test", ",", ..] => rest = after_item(rest),
                ["mod", name, opening @ (";" | "{"), ..] => {
                    let (inner, after) = ([module, &[name]].concat(), after_item(rest));
                    self.top_modules.insert(inner[0].to_owned());
                    if *opening == "{" {
                        self.read(&rest[3..rest.len() - after.len() - 1], file, &inner);
                    } else {
                        let folder: PathBuf = inner.iter().collect();
                        let (beside, inside) = (folder.with_extension("rs"), folder.join("mod.rs"));
                        self.read_file(
                            if self.src.join(&inside).exists() { &inside } else { &beside },
                            &inner,
                        );
                    }
                    rest = after;
                }
                ["use", first, ..] if module.is_empty() && *first != "<" => {
                    rest = &rest[1..];
                    paths(&mut rest).iter().for_each(|(path, name)| self.add_root_name(path, name));
                }
                ["crate" | "super" | "self", "::", ..] if !module.is_empty() => {
                    for (path, _) in paths(&mut rest) {
                        self.mentions.extend(from_root(module, &path).first().map(|name| Mention {
                            module: module[0].to_owned(),
                            name: (*name).to_owned(),
                            file: file.display().to_string(),
                        }));
                    }
                }
                [_, after @ ..] => rest = after,
            }
        }
    }

    fn add_root_name(&mut self, path: &[&str], name: &str) {
        let source = from_root(&[], path)[0].to_owned();
        if name == "*" {
            self.root_globs.insert(source);
        } else {
            self.root_names.insert(name.to_owned(), source);
        }
    }
}

/// Rewrites `path`, which stands in `module`, so that it begins at the root of the crate.
fn from_root<'a>(module: &[&'a str], path: &[&'a str]) -> Vec<&'a str> {
    let mut full = module.to_vec();
    for segment in path {
        match *segment {
            "crate" => full.clear(),
            "super" => drop(full.pop()),
            "self" => {}
            name => full.push(name),
        }
    }
    full
}

/// Takes a path from `rest`, and expands its groups. Returns each path with the name that it gives
/// to its item: `a::{b, c as d}` yields `a::b` with `b`, and `a::c` with `d`.
fn paths<'a>(rest: &mut &[&'a str]) -> Vec<(Vec<&'a str>, &'a str)> {
    let mut found = Vec::new();
    match **rest {
        ["{", ..] => {
            while rest[0] != "}" {
                *rest = &rest[1..];
                if rest[0] != "}" {
                    found.extend(paths(rest));
                }
            }
            *rest = &rest[1..];
        }
        ["::", ..] => {
            *rest = &rest[1..];
            found = paths(rest);
        }
        [first, "::", next, ..] if next != "<" => {
            *rest = &rest[2..];
            for (path, name) in paths(rest) {
                found.push(([&[first], &path[..]].concat(), if name == "self" { first } else { name }));
            }
        }
        [last, "as", name, ..] if name != "crate" && name != "super" => {
            *rest = &rest[3..];
            found.push((vec![last], name));
        }
        [last, ..] => {
            *rest = &rest[1..];
            found.push((vec![last], last));
        }
        [] => {}
    }
    found
}

/// Skips one item, statement or field, with its attributes.
fn after_item<'a, 'b>(tokens: &'a [&'b str]) -> &'a [&'b str] {
    // In the head of a function or an `impl`, a comma can stand between `<` and `>`.
    let (mut depth, mut has_head) = (0, false);
    for (at, token) in tokens.iter().enumerate() {
        match (*token, depth) {
            ("(" | "[" | "{", _) => depth += 1,
            (")" | "]" | "}", 0) => return &tokens[at..],
            ("}", 1) | (";", 0) => return &tokens[at + 1..],
            (",", 0) if !has_head => return &tokens[at + 1..],
            (")" | "]" | "}", _) => depth -= 1,
            ("fn" | "impl" | "struct" | "enum" | "trait" | "type" | "const" | "static" | "let", 0) => {
                has_head = true;
            }
            _ => {}
        }
    }
    &[]
}

/// Splits Rust code into words, `::` and single signs. Leaves out comments, strings and characters.
fn tokens(mut text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        let word = text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len());
        let length = ignored_length(text, word).unwrap_or_else(|| {
            let length = if text.starts_with("::") { 2 } else { word.max(first.len_utf8()) };
            tokens.extend((!first.is_whitespace()).then(|| &text[..length]));
            length
        });
        text = &text[length..];
    }
    tokens
}

/// The length of the comment, string or character with which `text` begins, if any. `word` is the
/// length of the word with which it begins.
fn ignored_length(text: &str, word: usize) -> Option<usize> {
    let through = |from: usize, end: &str| text[from..].find(end).map(|at| from + at + end.len());
    if ["r", "br", "cr"].contains(&&text[..word]) {
        let quote = text.len() - text[word..].trim_start_matches('#').len();
        let end = format!("\"{}", &text[word..quote]);
        return if text[quote..].starts_with('"') { through(quote + 1, &end) } else { None };
    }
    match text.as_bytes() {
        [b'/', b'/', ..] => through(2, "\n").or(Some(text.len())),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'\'', b'\\', ..] => through(3, "'"),
        // Without a closing quote, this is a lifetime.
        [b'\'', ..] => text.char_indices().nth(2).filter(|(_, c)| *c == '\'').map(|(at, _)| at + 1),
        [b'"', rest @ ..] => {
            let mut is_escaped = false;
            let is_end = |byte: &u8| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            };
            rest.iter().position(is_end).map(|at| at + 2)
        }
        _ => None,
    }
}

/// The circle in a crate where `a` imports `b`, `b` imports `c`, and `c` has the code given here.
fn circle_with(c: &str, inside_c: &str) -> Option<String> {
    let src = tempfile::tempdir().unwrap();
    std::fs::create_dir(src.path().join("c")).unwrap();
    for (file, text) in [
        ("lib.rs", "mod a; pub mod b; mod c; mod d {} pub use a::{A, deep::{self, B as Renamed}};"),
        ("a.rs", "use crate::b::B;"),
        ("b.rs", "use crate::{c, d};"),
        ("c.rs", &format!("mod inner; {c}")),
        ("c/inner.rs", inside_c),
    ] {
        std::fs::write(src.path().join(file), text).unwrap();
    }
    shortest_circle(&imports(src.path()))
}

#[test]
fn a_circle_is_found_however_it_is_written() {
    let circle = "a -> b: `b` in a.rs\nb -> c: `c` in b.rs\nc -> a: `A` in c/inner.rs\n";
    assert_eq!(circle_with("", "use super::super::A;").as_deref(), Some(circle));
    for code in [
        "use crate::a::A;",
        "use crate::{d::{self, D}, a::A,};",
        "use super::a;",
        "use crate::Renamed;",
        "use crate::deep::Other;",
        "fn f<'x>(_: &'x u8) { g('\"', '\\'', \"\\\\\", \"//\", crate::A::new::<u8>()) }",
        "mod inline { use super::super::a; }",
        "#[cfg(test)] mod tests; use crate::a;",
        "#[cfg(not(test))] use crate::a;",
        "struct S { #[cfg(test)] x: u8, y: crate::A }",
    ] {
        assert!(circle_with(code, "").is_some(), "{code}");
    }
}

#[test]
fn comments_strings_and_tests_make_no_circle() {
    for code in [
        "use crate::d::a;",
        "/// See [`crate::A`].\nfn f() { /* crate::a */ }",
        "const S: [&str; 2] = [\"\\\" crate::a\", r#\"\" crate::a\"#];",
        "#[cfg(test)] use crate::{a, b};",
        "#[cfg(test)] mod tests { fn f() {} use crate::a; }",
        "#[cfg(test)] #[inline] fn f<X, Y>() -> crate::A { crate::a::f() }",
    ] {
        assert_eq!(circle_with(code, "use super::a;"), None, "{code}");
    }
}
