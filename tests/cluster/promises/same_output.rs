//! Tests that commands print for the stored ledgers what the last release prints.

use super::upgrades::{OLD, program};
use serde_json::Value;
use support::harness::{Net, Place, until, words};

const LEDGERS: [(&str, &str); 8] = [
    ("format-1", "whole"),
    ("format-1", "pruned"),
    ("format-3", "paged"),
    ("format-4", "paged"),
    ("rules-4", "roles"),
    ("rules-5", "coord"),
    ("rules-6", "contracts"),
    ("rules-7", "trades"),
];

const OFFLINE: &str = "genesis show genesis.toml; genesis hash genesis.toml; genesis check genesis.toml
    verify node0; verify node0 --replay; backup verify saved; key show keys/client.pem; explain Q0417";

const ONLINE: &str = "kv list; kv list --limit 2; kv list --consistency agreed; topic list; lease list; app list
    contract list; member list; client list; client show client; client show client --receipt proof.json
    receipt verify proof.json; operator list; role list; role show default; proposal list; rules show; block show
    sql query select(value)from(state)";

/// Blanks what depends on the clock: how long a check took, and a budget's use.
fn steady(text: &str) -> String {
    let line = |line: &str| match line.split_once("\": ") {
        Some((name, value)) if name.ends_with("seconds") || name.ends_with("\"used") => {
            format!("{name}\": 0{}\n", if value.ends_with(',') { "," } else { "" })
        }
        _ if line.starts_with("  valid: ") || line.starts_with("  budget ") => {
            format!("{}\n", line.rsplit_once(", ").map_or(line, |(kept, _)| kept))
        }
        _ => format!("{line}\n"),
    };
    text.split('\n').map(line).collect()
}

/// What the command `line` has printed, without what 0.4.0 does not show: the rules and roles of a genesis, and
/// the warning about a backup that begins late.
// Until 0.6: the last release has neither.
fn known(line: &str, text: &str) -> String {
    // The lists of 0.4.0 also say how they may be torn, old or incomplete.
    if [" list", "app keys", "topic read", "role show"].iter().any(|command| line.contains(command))
        && let Ok(Value::Object(mut list)) = serde_json::from_str(text)
    {
        for field in ["consistency", "current", "snapshot", "first_height", "last_height", "unproven"] {
            list.remove(field);
        }
        list.retain(|field, _| field != "height" || line != "contract list");
        return format!("{:#}", Value::Object(list));
    }
    let starts = ["rules    ", "roles    ", "  \"rules\": ", "  \"changes\": "];
    let is_new = |shown: &&str| {
        (line.contains("genesis ") && starts.iter().any(|start| shown.starts_with(start)))
            || shown.contains("the backup lacks the blocks below")
    };
    let kept: String = text.split_inclusive('\n').filter(|shown| !is_new(shown)).collect();
    kept.replace("\"warnings\": [\n  ]", "\"warnings\": []")
}

struct Both<'p> {
    net: Net<'p>,
    differences: Vec<String>,
}

impl Both<'_> {
    /// Runs `line` with both programs, for text and for JSON. Returns the JSON.
    fn run(&mut self, line: &str) -> Value {
        let mut printed = String::new();
        for format in ["plain", "json"] {
            let arguments = [&["-o", format], &words(line)[..]].concat();
            // Until 0.6: the last release exits with 0 for any outcome, and lacks the option.
            let has_outcome = line.starts_with("tx status") || line.starts_with("receipt verify");
            let of_new = [&arguments[..], if has_outcome { &["--expect", "any"] } else { &[] }].concat();
            let print = |mut command: std::process::Command| {
                let output = command.current_dir(self.net.dir()).output().unwrap();
                assert!(output.status.code() != Some(2), "{line}: {output:?}");
                // Until 0.6: the last release prints the same part of a pruned history, but exits with 0.
                let is_partial = String::from_utf8_lossy(&output.stderr).contains("may lack older writes");
                let code = if is_partial { Some(0) } else { output.status.code() };
                (code, steady(&known(line, &String::from_utf8_lossy(&output.stdout))))
            };
            let both = || [self.net.place.command_of(&program(OLD), &arguments), self.net.command(&of_new)];
            // Two calls may meet different blocks, or different certificates of one block. So any output of one
            // program may match any of the other.
            let (mut olds, mut news) = (Vec::new(), Vec::new());
            let is_same = (0..20).any(|_| {
                let [old, new] = both().map(print);
                olds.push(old);
                news.push(new);
                olds.iter().any(|old| news.contains(old))
            });
            let (old, new) = (olds.pop().unwrap(), news.pop().unwrap());
            if !is_same {
                self.differences.push(format!("{format}: {line}\nold: {old:?}\nnew: {new:?}"));
            }
            printed = new.1;
        }
        serde_json::from_str(&printed).unwrap_or_default()
    }

    fn run_all(&mut self, lines: &str) {
        lines.split([';', '\n']).for_each(|line| drop(self.run(line.trim())));
    }

    /// The names in the field `name` of the list that `line` prints, as far as they are plain words.
    fn names(&mut self, line: &str, list: &str, name: &str) -> Vec<String> {
        let found = self.run(line);
        let names = found[list].as_array().into_iter().flatten().filter_map(|one| one[name].as_str());
        names.filter(|name| words(name).len() == 1 && !name.contains('\0')).map(str::to_owned).collect()
    }
}

#[test]
#[ignore = "needs QUORATE_OLD"]
fn commands_print_for_stored_ledgers_what_the_last_release_prints() {
    let mut differences = Vec::new();
    for (format, name) in LEDGERS {
        let place = Place::new();
        let mut both = Both { net: place.unpacked(format, name), differences };
        both.net.succeed(&words("backup create saved --dir node0"));
        both.run_all(OFFLINE);
        let nodes = if both.net.dir().join("node3").exists() { "0,1,2,3" } else { "0" };
        both.net.succeed(&["testnet", "up", "--detach", "--only", nodes]);
        until("all vote", || both.net.status().0);
        both.run_all(ONLINE);
        for key in both.names("kv list --limit 4", "entries", "key") {
            both.run_all(&format!("kv get {key} --consistency local; history {key} --limit 20"));
            both.run_all(&format!(
                "kv get {key} --consistency current --receipt proof.json; receipt verify proof.json"
            ));
        }
        for topic in both.names("topic list", "topics", "topic") {
            both.run_all(&format!(
                "topic read {topic} --limit 9 --consistency local; history --topic {topic} --limit 20"
            ));
        }
        for contract in both.names("contract list", "contracts", "name") {
            both.run_all(&format!("contract show {contract}; app keys --app {contract}"));
        }
        let (newest, mut transactions) = (both.run("block show")["height"].as_u64().unwrap(), 0);
        for height in newest.saturating_sub(50) + 1..=newest {
            for id in both.names(&format!("block show {height}"), "transactions", "txid").iter().take(3) {
                both.run_all(&format!(
                    "tx show {id}; tx status {id} --receipt proof.json; receipt verify proof.json"
                ));
                transactions += 1;
            }
        }
        assert!(transactions > 0, "{format}/{name}");
        differences = both.differences;
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}
