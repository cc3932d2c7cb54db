//! Checks every link to the manual and within it: relative links, images and anchors in Markdown
//! files, and the pages and headings that error messages, help and comments name. Needs neither a
//! network nor git.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

/// Frozen copies of released files, inputs of fuzzers, and this file, whose examples are broken on
/// purpose.
const UNCHECKED: [&str; 4] =
    ["tests/cluster/promises/installed", "tests/ledgers", "tests/fuzz/corpus", "tests/tidy/tests/links.rs"];

/// The text files of a source tree.
struct Tree {
    root: PathBuf,
    /// Each file's text, by its path from `root`.
    files: BTreeMap<PathBuf, String>,
}

impl Tree {
    fn of_repository() -> Self {
        let tree = Self::read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        assert!(tree.pages().count() > 20 && tree.files.len() > 500, "the repository was read");
        tree
    }

    fn read(root: &Path) -> Self {
        let mut files = BTreeMap::new();
        let mut folders = vec![PathBuf::new()];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(root.join(&folder)).unwrap().flatten() {
                let (path, metadata) = (folder.join(entry.file_name()), entry.metadata().unwrap());
                if UNCHECKED.iter().any(|unchecked| path == Path::new(unchecked)) {
                    continue;
                }
                if metadata.is_dir() && !is_made_by_a_tool(&entry.path()) {
                    folders.push(path);
                } else if metadata.is_file()
                    && metadata.len() < 1 << 20
                    && let Ok(text) = std::fs::read_to_string(entry.path())
                {
                    files.insert(path, text);
                }
            }
        }
        Self { root: root.to_owned(), files }
    }

    fn pages(&self) -> impl Iterator<Item = (&PathBuf, &String)> {
        self.files.iter().filter(|(path, _)| path.extension().is_some_and(|extension| extension == "md"))
    }

    /// What is wrong with a reference to `anchor` in the file `target`. An empty anchor means the
    /// whole file.
    fn fault(&self, target: &Path, anchor: &str) -> Option<&'static str> {
        if !self.root.join(target).exists() {
            return Some("no such file");
        }
        let (_, page) = self.pages().find(|(path, _)| *path == target)?;
        (!anchor.is_empty() && !anchors(page).contains(anchor)).then_some("no such heading")
    }

    fn broken_links(&self) -> Vec<String> {
        let mut broken = Vec::new();
        for (page, text) in self.pages() {
            for link in links(text) {
                let fault = match resolve(page, &link) {
                    Some((target, anchor)) => self.fault(&target, anchor),
                    None => Some("outside the repository"),
                };
                broken.extend(fault.map(|fault| format!("{}: {link}: {fault}", page.display())));
            }
        }
        broken
    }

    fn broken_mentions(&self) -> Vec<String> {
        let mut broken = Vec::new();
        for (file, text) in self.files.iter().filter(|(_, text)| text.contains("docs/")) {
            for (page, anchor) in mentions(text) {
                let fault = self.fault(Path::new(&page), &anchor);
                let named = if anchor.is_empty() { page } else { format!("{page}#{anchor}") };
                broken.extend(fault.map(|fault| format!("{}: {named}: {fault}", file.display())));
            }
        }
        broken
    }

    /// The pages in `docs` that the index does not list. The index may leave the pages of a folder
    /// to that folder's `README.md`.
    fn unlisted_pages(&self) -> Vec<String> {
        let mut indexes = vec![PathBuf::from("docs/README.md")];
        let mut listed = BTreeSet::from_iter(indexes.clone());
        while let Some(index) = indexes.pop() {
            for link in self.files.get(&index).map(|text| links(text)).unwrap_or_default() {
                let Some((target, _)) = resolve(&index, &link) else { continue };
                let page = if self.root.join(&target).is_dir() { target.join("README.md") } else { target };
                let is_below = page.starts_with(index.parent().unwrap());
                if is_below && listed.insert(page.clone()) && page.ends_with("README.md") {
                    indexes.push(page);
                }
            }
        }
        let unlisted = self.pages().filter(|(page, _)| page.starts_with("docs") && !listed.contains(*page));
        unlisted.map(|(page, _)| page.display().to_string()).collect()
    }

    fn cited_commits(&self) -> Vec<String> {
        let cited = self.pages().flat_map(|(page, text)| {
            commits(text).into_iter().map(move |hash| format!("{}: {hash}", page.display()))
        });
        cited.collect()
    }
}

/// Whether `folder` holds the files of git, a build, a cache or installed packages.
fn is_made_by_a_tool(folder: &Path) -> bool {
    let name = folder.file_name().unwrap().to_string_lossy();
    (name.starts_with('.') && name != ".ci")
        || ["target", "node_modules"].contains(&&*name)
        || name.ends_with(".egg-info")
        || ["CACHEDIR.TAG", "pyvenv.cfg"].iter().any(|mark| folder.join(mark).exists())
}

/// A page without its code blocks and comments.
fn prose(page: &str) -> String {
    let mut text = String::new();
    let mut fence = None;
    // Whether indented lines are code. They are not if they continue a paragraph or a list.
    let (mut is_code_next, mut is_in_list) = (true, false);
    for line in page.lines() {
        let bare = line.trim_start_matches([' ', '>']);
        let marks = &bare[..bare.len() - bare.trim_start_matches(['`', '~']).len()];
        if let Some(opening) = fence {
            if marks.starts_with(opening) && bare.trim_end() == marks {
                fence = None;
            }
        } else if marks.len() >= 3 {
            fence = Some(marks);
        } else if !(is_code_next && line.starts_with("    ")) {
            let unnumbered = bare.trim_start_matches(|c: char| c.is_ascii_digit());
            let is_item = ["- ", "* ", ". "].iter().any(|mark| unnumbered.starts_with(mark));
            is_in_list = is_item || (is_in_list && (line.is_empty() || line.starts_with(' ')));
            is_code_next = line.is_empty() && !is_in_list;
            text += line;
        }
        text.push('\n');
    }
    without(&text, "<!--", "-->")
}

/// `text` without the parts that lie between `opening` and `closing`, and without these two.
fn without(text: &str, opening: &str, closing: &str) -> String {
    let (mut kept, mut rest) = (String::new(), text);
    while let Some((before, inside)) = rest.split_once(opening)
        && let Some((_, after)) = inside.split_once(closing)
    {
        kept += before;
        rest = after;
    }
    kept + rest
}

/// Each part of `text` that follows `opening`, up to the next `closing`.
fn between<'t>(text: &'t str, opening: &'t str, closing: char) -> impl Iterator<Item = &'t str> {
    text.split(opening).skip(1).filter_map(move |rest| Some(rest.split_once(closing)?.0))
}

/// The targets of a page's links and images, except those on other sites.
fn links(page: &str) -> Vec<String> {
    // Code within a line ends with its paragraph at the latest.
    let paragraphs: Vec<String> = prose(page).split("\n\n").map(|text| without(text, "`", "`")).collect();
    let text = paragraphs.join("\n\n");
    let defined = text.lines().filter(|line| line.starts_with('[') && !line.starts_with("[^"));
    between(&text, "](", ')')
        .chain(defined.filter_map(|line| line.split_once(']')?.1.strip_prefix(": ")))
        .chain([" src=\"", " srcset=\"", " href=\""].into_iter().flat_map(|key| between(&text, key, '"')))
        .filter_map(|target| target.split_whitespace().next())
        .map(|target| target.trim_matches(['<', '>']).to_owned())
        .filter(|target| !target.contains("://") && !target.starts_with("mailto:"))
        .collect()
}

/// The file and the anchor to which `link` leads from `page`. `None` if it leaves the tree.
fn resolve<'l>(page: &Path, link: &'l str) -> Option<(PathBuf, &'l str)> {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let mut target = page.to_owned();
    if !path.is_empty() {
        target.pop();
    }
    for component in Path::new(path).components() {
        match component {
            Component::ParentDir => target.pop().then_some(())?,
            Component::RootDir => target.clear(),
            Component::Normal(name) => target.push(name),
            Component::CurDir | Component::Prefix(_) => {}
        }
    }
    Some((target, anchor))
}

/// The anchor that GitHub gives to a heading.
fn slug(heading: &str) -> String {
    let text = without(heading.trim(), "](", ")").to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || ['-', '_'].contains(c)).collect()
}

/// The anchors of a page. GitHub numbers the repetitions of a heading from 1.
fn anchors(page: &str) -> BTreeSet<String> {
    let text = prose(page);
    let mut anchors = BTreeSet::new();
    for line in text.lines().filter(|line| line.starts_with('#')) {
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ').map(slug) else { continue };
        let numbered = (1..).map(|number| format!("{heading}-{number}"));
        let free = [heading.clone()].into_iter().chain(numbered).find(|anchor| !anchors.contains(anchor));
        anchors.extend(free);
    }
    let explicit = ["<a id=\"", "<a name=\""].into_iter().flat_map(|key| between(&text, key, '"'));
    anchors.extend(explicit.map(str::to_owned));
    anchors
}

/// `source` in one line, so that strings and comments read as they would without line breaks.
fn in_one_line(source: &str) -> String {
    let mut text = String::new();
    for line in source.lines().map(str::trim) {
        let literal = line.strip_prefix('"').or_else(|| line.strip_prefix("f\""));
        if text.ends_with('\\') {
            // Rust and the shell continue a string after a backslash.
            text.pop();
            text += line;
        } else if let Some(rest) = literal.filter(|_| text.ends_with('"')) {
            // Python joins adjacent strings.
            text.pop();
            text += rest;
        } else {
            let comment = ["//! ", "/// ", "// ", "# "].iter().find_map(|mark| line.strip_prefix(mark));
            text.extend([" ", comment.unwrap_or(line)]);
        }
    }
    text
}

/// The pages in `docs` that `source` names, each with the anchor of the heading that it names, if
/// any.
fn mentions(source: &str) -> Vec<(String, String)> {
    let text = in_one_line(source);
    let is_of_path = |c: char| c.is_ascii_alphanumeric() || "/-_.#".contains(c);
    let mut found = Vec::new();
    for (at, _) in text.match_indices("docs/") {
        let (before, rest) = text.split_at(at);
        let named = rest.split(|c| !is_of_path(c)).next().unwrap().trim_end_matches('.');
        let (page, anchor) = named.split_once('#').unwrap_or((named, ""));
        let is_of_another_site = before.trim_end_matches(is_of_path).ends_with([':'])
            && before.rsplit(':').next().unwrap().starts_with("//");
        if page.ends_with(".md") && !is_of_another_site {
            found.push((page.to_owned(), named_heading(before).map_or(anchor.to_owned(), slug)));
        }
    }
    found
}

/// The heading with which `before` ends. The forms are `'Heading' in`, `"Heading" section of` and
/// `see Heading in`.
fn named_heading(before: &str) -> Option<&str> {
    let before = before.trim_end_matches('`');
    let before = before.strip_suffix(" in ").or_else(|| before.strip_suffix(" section of "))?;
    if let Some(quote) = before.chars().next_back().filter(|c| ['\'', '"'].contains(c)) {
        let inside = &before[..before.len() - 1];
        return inside.rsplit(quote).next().map(|heading| heading.trim_end_matches('\\'));
    }
    let (_, words) = before.rsplit_once("see ")?;
    let is_plain = words.chars().all(|c| c.is_alphanumeric() || c == ' ');
    (is_plain && words.starts_with(char::is_uppercase)).then_some(words)
}

/// The words in a page's prose that look like hashes of commits. Shortened ids, such as
/// `72d522dd…`, do not. Neither does the fingerprint of the sources that heads the results of a
/// campaign of seeds.
fn commits(page: &str) -> Vec<String> {
    let text = prose(page).replace("...", "…");
    let words: Vec<&str> =
        text.split(|c: char| !c.is_alphanumeric() && c != '…').filter(|word| !word.is_empty()).collect();
    let is_hash = |previous: &str, word: &str| {
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        let is_mixed = digits > 0 && digits < word.len();
        (7..=40).contains(&word.len())
            && !word.eq_ignore_ascii_case("Ed25519")
            && word.bytes().all(|byte| byte.is_ascii_hexdigit())
            && (previous.eq_ignore_ascii_case("commit") || (is_mixed && previous != "Code"))
    };
    words.windows(2).filter(|pair| is_hash(pair[0], pair[1])).map(|pair| pair[1].to_owned()).collect()
}

#[track_caller]
fn assert_none(found: &[String]) {
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

#[test]
fn every_link_of_a_page_leads_somewhere() {
    assert_none(&Tree::of_repository().broken_links());
}

#[test]
fn every_page_and_heading_that_a_message_names_exists() {
    assert_none(&Tree::of_repository().broken_mentions());
}

#[test]
fn the_index_lists_every_page() {
    assert_none(&Tree::of_repository().unlisted_pages());
}

#[test]
fn no_page_cites_a_commit() {
    assert_none(&Tree::of_repository().cited_commits());
}

/// Runs `check` on a tree that has `files` and the page `docs/disks.md`.
fn findings(files: &[(&str, &str)], check: fn(&Tree) -> Vec<String>) -> Vec<String> {
    let folder = tempfile::tempdir().unwrap();
    let disks = "# Disks\n## How much is kept?\n## `node.dir`, [TLS](#disks) & more\n## Disks\n\
                 ```sh\n# A comment\n```\n";
    for (path, text) in [&[("docs/disks.md", disks)], files].concat() {
        let path = folder.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }
    check(&Tree::read(folder.path()))
}

#[test]
fn missing_files_and_anchors_are_found() {
    let page = "# Top\n\
        [good](../disks.md#how-much-is-kept) [good](../disks.md#nodedir-tls--more) [good](#top)\n\
        [good](../disks.md#disks-1 \"title\") [good](..) [other site](https://example.org/gone.md)\n\
        `[code](a.md)` <!-- [comment](b.md) -->\n\n```text\n[code](c.md)\n```\n\n    [code](d.md)\n\n\
        [over two\nlines](gone.md) ![image](gone.svg) [`code`](../disks.md#a-comment) [own](#bottom)\n\
        - item\n\n    [in a list](../../../above.md)\n\n\
        [name]: defined.md\n<img src=\"gone.png\">\n";
    let expected = [
        "gone.md: no such file",
        "gone.svg: no such file",
        "../disks.md#a-comment: no such heading",
        "#bottom: no such heading",
        "../../../above.md: outside the repository",
        "defined.md: no such file",
        "gone.png: no such file",
    ];
    assert_eq!(
        findings(&[("docs/start/a.md", page)], Tree::broken_links),
        expected.map(|finding| format!("docs/start/a.md: {finding}"))
    );
}

#[test]
fn missing_pages_and_headings_in_messages_are_found() {
    let files = [
        ("a.rs", "\"see 'How much \\\n    is kept' in docs/disks.md\"; \"see the sizes in docs/disks.md.\""),
        ("b.rs", "\"see 'How much \\\n    is lost' in \\\n    docs/disks.md\""),
        ("c.py", "(\n    \"see 'Old \"\n    f\"blocks' in docs/\"\n    \"disks.md\"\n)"),
        ("d.rs", "//! The \"Sizes\" section of\n//! `docs/disks.md`, and see TLS in docs/disks.md"),
        ("e.yml", "# docs/gone.md, docs/disks.md#sizes and https://example.org/docs/other.md"),
        ("target/f.rs", "docs/gone.md"),
    ];
    let expected = [
        "b.rs: docs/disks.md#how-much-is-lost: no such heading",
        "c.py: docs/disks.md#old-blocks: no such heading",
        "d.rs: docs/disks.md#sizes: no such heading",
        "d.rs: docs/disks.md#tls: no such heading",
        "e.yml: docs/gone.md: no such file",
        "e.yml: docs/disks.md#sizes: no such heading",
    ];
    assert_eq!(findings(&files, Tree::broken_mentions), expected);
}

#[test]
fn pages_outside_the_index_are_found() {
    let files = [
        ("docs/README.md", "[decisions](adr/)"),
        ("docs/adr/README.md", "[first](1.md) [disks](../disks.md)"),
        ("docs/adr/1.md", "[second](2.md)"),
        ("docs/adr/2.md", ""),
    ];
    assert_eq!(findings(&files, Tree::unlisted_pages), ["docs/adr/2.md", "docs/disks.md"]);
}

#[test]
fn cited_commits_are_found() {
    let page = "Faster than `1a2b3c4` and commit 1234567, with 10000000 keys. Ed25519 defaced 72d522dd….\n\
                ```text\nledger 72d522dd\n```\n";
    assert_eq!(findings(&[("a.md", page)], Tree::cited_commits), ["a.md: 1a2b3c4", "a.md: 1234567"]);
}
