//! Reads a plan as people pass it on.

use crate::commands::operate::member::request::as_written;
use crate::failure::{Failure, Result};
use crate::reopen::Plan;
use crate::text_files;
use std::path::Path;

/// Enough for the largest numbers of members and operators.
const MAX_BYTES: u64 = 1 << 20;

pub(super) fn read(path: &Path) -> Result<Plan> {
    let text =
        text_files::read_at_most(path, MAX_BYTES).map_err(|error| text_files::refused(path, &error))?;
    from_text(&text).map_err(|why| {
        Failure::input(format!("{} is not a plan that this program can read", path.display()), why)
            .fix("use the unchanged file that quorate reopen plan or quorate reopen sign has written")
    })
}

/// Also reads a plan that was pasted into a mail or a chat.
fn from_text(text: &str) -> Result<Plan, String> {
    Plan::parse(text).or_else(|why| Plan::parse(&as_written(text)).map_err(|_| why))
}

/// A member signs and writes the plan that it has read.
#[cfg(feature = "fuzzing")]
pub(crate) fn fuzz(text: &str) {
    let Ok(plan) = from_text(text) else { return };
    assert_eq!(from_text(&plan.to_text().expect("a plan can be written")), Ok(plan));
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE: &str = include_str!("../../../../../../tests/ledgers/plan.toml");

    #[test]
    fn a_stored_plan_is_read_and_written_unchanged() {
        let plan = from_text(SAMPLE).unwrap();
        assert_eq!((plan.members.len(), plan.signatures.len(), plan.choices.operators.len()), (4, 1, 1));
        assert_eq!(plan.to_text().unwrap(), SAMPLE);
        let pasted = format!("```toml\n{}```", SAMPLE.replace(" = ", "\u{a0}= ").replace('\n', "\r> "));
        assert_eq!(from_text(&pasted).unwrap(), plan);
        // Signers that work at the same time can paste their signatures into one file.
        let signature = &SAMPLE[SAMPLE.find("[[signature]]").unwrap()..];
        assert_eq!(from_text(&format!("{SAMPLE}{signature}")).unwrap(), plan);
    }

    #[test]
    fn another_file_is_named_for_what_it_is() {
        for (text, why) in [
            (String::new(), "is empty"),
            ("[ledger]\nname = \"a\"".to_owned(), "a genesis"),
            (SAMPLE.replace("format = 1", "format = 2\nnew = 1"), "format 2"),
            (SAMPLE.replace("state-root = \"", "state-root = \"0"), "end.state-root cannot be read"),
            (SAMPLE.replace("standby", "stand-by"), "unknown field"),
            (SAMPLE.replace("member = \"", "member = \"x"), "none of its members"),
            (SAMPLE.replace("vote = \"qpk1", "vote = \"qpk2"), "not a public key"),
        ] {
            let refused = from_text(&text).unwrap_err();
            assert!(refused.contains(why), "{why}: {refused}");
        }
    }
}
