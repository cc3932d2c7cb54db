//! Generates the references for commands and for HTTP from the program itself, and checks that the
//! pages are current.

use serde_json::Value;
use support::harness::Place;
use support::scrape;

/// People write a page up to this line, and a test writes the rest.
const MARK: &str = "<!-- A test writes the rest of this page. To update it: \
                    QUORATE_REWRITE=1 cargo test --workspace --test cluster references:: -->\n";

fn assert_current(name: &str, generated: &str) {
    let path = format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(&path).unwrap();
    let (written, stored) = page.split_once(MARK).expect("the page has the mark");
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        return std::fs::write(path, [written, MARK, generated].concat()).unwrap();
    }
    let first = stored.lines().zip(generated.lines()).find(|(old, new)| old != new);
    assert!(stored == generated, "{name} is out of date; run with QUORATE_REWRITE=1: {first:#?}");
}

/// `text` in one line, and escaped so that Markdown shows it as it is, even in a table.
fn plain(text: &str) -> String {
    let line = Vec::from_iter(text.split_whitespace()).join(" ");
    let parts = line.split('`').enumerate().map(|(at, part)| {
        let is_code = at % 2 == 1;
        if is_code { part.to_owned() } else { part.replace('<', "&lt;").replace('*', "\\*") }
    });
    Vec::from_iter(parts).join("`").replace('|', "\\|")
}

/// A table with the columns `heads`, or nothing if there are no rows.
fn table(heads: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let rows: String = rows.into_iter().map(|row| format!("| {} |\n", row.join(" | "))).collect();
    let head = format!("\n| {} |\n|{}\n", heads.join(" | "), "---|".repeat(heads.len()));
    if rows.is_empty() { rows } else { head + &rows }
}

/// A link to the heading `text` of the same page.
fn link(text: &str) -> String {
    let anchor = text.to_lowercase().replace(' ', "-").replace(['/', '{', '}', '.'], "");
    format!("[`{text}`](#{anchor})")
}

/// The parts of a command's `--help`.
#[derive(Default)]
struct Help {
    purpose: String,
    usage: String,
    /// The name and the summary of each subcommand, under the heading of its group.
    groups: Vec<(String, Vec<[String; 2]>)>,
    options: Vec<[String; 2]>,
    global_options: Vec<[String; 2]>,
    /// Examples and notes, as Markdown.
    notes: String,
}

impl Help {
    fn of(place: &Place, command: &str) -> Self {
        let arguments: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
        // The help is then too wide to be wrapped.
        let output = place.command(&arguments).env("COLUMNS", "10000").output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let (purpose, rest) = text.split_once("Usage: ").expect(command);
        let (usage, rest) = rest.split_once("\n\n").expect(command);
        let purpose = Vec::from_iter(purpose.trim().split("\n\n").map(plain)).join("\n\n");
        let mut help = Self { purpose, usage: usage.replace("\n       ", "\n"), ..Self::default() };
        // Within the list of commands, a line such as `--- Operate ---` begins a group.
        let unindent_heading = |line| {
            let heading = str::trim(line).strip_prefix("--- ").and_then(|rest| rest.strip_suffix(" ---"));
            heading.unwrap_or(line)
        };
        let mut lines = rest.lines().map(unindent_heading).peekable();
        while let Some(head) = lines.next() {
            let is_inside = |line: &&str| line.is_empty() || line.starts_with(' ');
            let body: Vec<&str> = std::iter::from_fn(|| lines.next_if(is_inside)).collect();
            let listed = entries(&body);
            let is_command = |[name, _]: &[String; 2]| name.chars().all(|c| c.is_lowercase() || c == '-');
            match head.trim_end() {
                "Arguments:" | "Options:" => help.options.extend(listed),
                "Global options:" => help.global_options = listed,
                _ if !listed.is_empty() && listed.iter().all(is_command) => {
                    let commands = listed.into_iter().filter(|[name, _]| name != "help");
                    help.groups.push((head.trim_end_matches(':').to_owned(), commands.collect()));
                }
                _ => {
                    help.notes += &format!("\n{}\n", plain(head));
                    let code = Vec::from_iter(body.iter().map(|line| line.get(2..).unwrap_or(""))).join("\n");
                    if !code.trim().is_empty() {
                        help.notes += &format!("\n```text\n{}\n```\n", code.trim());
                    }
                }
            }
        }
        help
    }
}

/// The entries of a list of commands or options, each as its name and its description.
fn entries(lines: &[&str]) -> Vec<[String; 2]> {
    let mut entries: Vec<[String; 2]> = Vec::new();
    for line in lines.iter().filter(|line| !line.trim().is_empty()) {
        match entries.last_mut().filter(|_| line.starts_with("        ")) {
            Some([_, text]) if text.is_empty() => *text = plain(line),
            Some([_, text]) => *text += &format!("<br>{}", plain(line).replace("=]", "]")),
            None => {
                let (name, text) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
                entries.push([name.to_owned(), plain(text).replace("=]", "]")]);
            }
        }
    }
    entries
}

fn option_table(options: &[[String; 2]]) -> String {
    let own = options.iter().filter(|[name, _]| name != "-h, --help");
    table(&["argument", "meaning"], own.map(|[name, text]| vec![plain(&format!("`{name}`")), text.clone()]))
}

fn command_table(parent: &str, commands: &[[String; 2]]) -> String {
    let rows = commands.iter().map(|[name, text]| vec![link(&format!("{parent} {name}")), text.clone()]);
    table(&["command", "purpose"], rows)
}

/// The section of `command`, and then those of its subcommands.
fn command_sections(place: &Place, command: &str) -> String {
    let Help { purpose, usage, groups, options, notes, .. } = Help::of(place, command);
    let commands: Vec<[String; 2]> = groups.into_iter().flat_map(|(_, commands)| commands).collect();
    let level = "#".repeat(command.split(' ').count());
    let mut text = format!("\n{level} {command}\n\n{purpose}\n\n```text\n{usage}\n```\n");
    text.extend([command_table(command, &commands), option_table(&options), notes]);
    text.extend(commands.iter().map(|[name, _]| command_sections(place, &format!("{command} {name}"))));
    text
}

#[test]
fn the_reference_of_commands_is_current() {
    let place = Place::new();
    let top = Help::of(&place, "quorate");
    let mut text = "\n## All commands\n".to_owned();
    for (heading, commands) in &top.groups {
        text += &format!("\n**{heading}**\n{}", command_table("quorate", commands));
    }
    text += &format!("\n## Global options\n{}", option_table(&top.global_options));
    for [name, _] in top.groups.iter().flat_map(|(_, commands)| commands) {
        text += &command_sections(&place, &format!("quorate {name}"));
    }
    for part in
        ["# quorate dev\n", "# quorate kv put\n", "# quorate version\n", "`--if-absent`", "--endpoint <"]
    {
        assert!(text.contains(part), "the help was not understood: {part:?} is missing");
    }
    assert_current("cli.md", &text);
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// A JSON schema in a few words.
fn type_of(schema: &Value) -> String {
    let either = |choices: Vec<String>| choices.join(" or ");
    if let Some(name) = schema["$ref"].as_str() {
        link(name.trim_start_matches("#/components/schemas/"))
    } else if schema["oneOf"].is_array() {
        either(items(&schema["oneOf"]).map(type_of).collect())
    } else if schema["enum"].is_array() {
        either(items(&schema["enum"]).map(|value| format!("`{}`", value.as_str().unwrap())).collect())
    } else if schema["items"].is_object() {
        format!("array of {}", type_of(&schema["items"]))
    } else if schema["properties"].is_object() {
        let inner = fields(&schema["properties"]).map(|(name, of)| format!("`{name}`: {}", type_of(of)));
        format!("{{{}}}", Vec::from_iter(inner).join(", "))
    } else {
        let names = items(&schema["type"]).chain([&schema["type"]]).filter_map(Value::as_str);
        either(names.map(str::to_owned).collect())
    }
}

fn description(of: &Value) -> String {
    plain(of["description"].as_str().or(of["oneOf"][0]["description"].as_str()).unwrap_or_default())
}

/// The media types and schemas of a request's or an answer's body.
fn body(of: &Value) -> String {
    let kinds = fields(&of["content"]).map(|(kind, it)| format!("{} as `{kind}`", type_of(&it["schema"])));
    Vec::from_iter(kinds).join(", or ")
}

fn route_section(route: &str, operation: &Value) -> String {
    let mut text = format!("\n### {route}\n\n{}\n", plain(operation["summary"].as_str().expect(route)));
    let parameters = items(&operation["parameters"]).map(|parameter| {
        let [name, place] = ["name", "in"].map(|field| parameter[field].as_str().unwrap());
        let place =
            if parameter["required"] == true { place.to_owned() } else { format!("{place}, optional") };
        vec![format!("`{name}`"), place, type_of(&parameter["schema"]), description(parameter)]
    });
    text += &table(&["parameter", "in", "type", "meaning"], parameters);
    if operation["requestBody"].is_object() {
        text += &format!("\nThe request's body is {}.\n", body(&operation["requestBody"]));
    }
    let answers = fields(&operation["responses"]);
    let answers = answers.map(|(status, answer)| vec![status.clone(), body(answer), description(answer)]);
    text + &table(&["status", "body", "meaning"], answers)
}

fn schema_section(name: &str, schema: &Value) -> String {
    let mut text = format!("\n### {name}\n");
    if schema["description"].is_string() {
        text += &format!("\n{}\n", description(schema));
    }
    if !schema["properties"].is_object() {
        return text + &format!("\nType: {}.\n", type_of(schema));
    }
    let rows = fields(&schema["properties"]).map(|(field, of)| {
        let is_required = items(&schema["required"]).any(|required| required == field);
        let optional = if is_required { "" } else { " (optional)" };
        vec![format!("`{field}`{optional}"), type_of(of), description(of)]
    });
    text + &table(&["field", "type", "meaning"], rows)
}

#[test]
fn the_reference_of_http_is_current() {
    let place = Place::new();
    let net = place.testnet(&["-n", "1", "--allow-crash-only"]);
    let answer = scrape::get(&net.api(0), "/v1/openapi.json");
    let document: Value = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
    let routes: Vec<(String, &Value)> = fields(&document["paths"])
        .flat_map(|(path, methods)| {
            fields(methods).map(move |(method, it)| (format!("{} {path}", method.to_uppercase()), it))
        })
        .collect();
    let index = routes.iter().map(|(route, operation)| {
        let summary = plain(operation["summary"].as_str().expect(route));
        vec![link(route), summary.split(". ").next().unwrap().trim_end_matches('.').to_owned()]
    });
    let mut text = format!("\n## Routes\n{}", table(&["route", "purpose"], index));
    text.extend(routes.iter().map(|(route, operation)| route_section(route, operation)));
    text += "\n## Schemas\n";
    text.extend(fields(&document["components"]["schemas"]).map(|(name, of)| schema_section(name, of)));
    assert_current("http.md", &text);
}
