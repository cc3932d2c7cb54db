use super::*;
use quorate_client::governance::{approve_steps, unapproved};
use quorate_crypto::Ed25519Signer;
use quorate_types::{ErrorCode, LedgerTime};

const LEDGER: LedgerId = LedgerId([1; 32]);

/// The steps from version 2 to `last`, approved by the keys `by`.
fn approved(last: u32, until: u64, by: &[u8]) -> Vec<Step> {
    let mut steps = unapproved(&RaisePlan::new("", 2, last, LedgerTime(until)).unwrap());
    by.iter().for_each(|seed| approve_steps(&mut steps, &LEDGER, &Ed25519Signer::from_seed(&[*seed; 32])));
    steps
}

fn saved(bytes: &[u8]) -> Result<Vec<Raise>> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    read(file.path().to_str().unwrap())
}

fn counts(texts: &[String]) -> Result<Vec<usize>> {
    let raises = texts.iter().flat_map(|text| read(text).unwrap()).collect();
    Ok(unite(raises, &LEDGER)?.steps.iter().map(|(_, approvals)| approvals.len()).collect())
}

#[test]
fn a_file_is_read_as_people_save_and_mail_it() {
    let steps = approved(3, 1_800_000_000_000, &[1]);
    let text = write(&steps);
    let lines: Vec<&str> =
        text.as_bytes().chunks(71).map(|line| std::str::from_utf8(line).unwrap()).collect();
    let utf16 = format!("\u{feff}{text}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [
        format!("\u{feff}{}\r\n", lines.join("\r\n")),
        format!("Sent 05:00 +0500\nHere it is, Abe\n\n> {}\n\nDave, 0500 1234", lines.join("\n> ")),
        lines.join("=\r\n"),
        lines.join("\u{a0}\u{200b}\r"),
        text.to_uppercase(),
        format!("{{\"approval\": \"{text}\", \"version\": 3}}"),
        format!("{text}\n{text}\n"),
    ];
    for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        assert_eq!(unite(saved(&bytes).unwrap(), &LEDGER).unwrap().steps, steps);
    }
}

#[test]
fn a_missing_an_empty_and_a_cut_file_each_get_their_own_error() {
    let missing = read("no-such-approval.txt").unwrap_err();
    assert_eq!(missing.code, ErrorCode::Io);
    assert!(missing.sentence().contains("does not exist"), "{}", missing.sentence());
    assert!(saved(b"").unwrap_err().sentence().contains("is not an approval"));
    let text = write(&approved(3, 9, &[1]));
    for cut in [60, text.len() / 2 + 10, text.len() - 1] {
        assert!(saved(&text.as_bytes()[..cut]).unwrap_err().sentence().contains("is incomplete"), "{cut}");
        assert!(read(&text[..cut]).unwrap_err().sentence().contains("is incomplete"), "{cut}");
    }
}

#[test]
fn the_text_of_one_step_is_that_of_the_released_programs() {
    let (target, approvals) = approved(2, 9, &[1]).remove(0);
    let released = hex::encode(Raise { target, approvals, declarations: Vec::new() }.to_payload());
    assert_eq!(write(&approved(2, 9, &[1])), released);
    assert_eq!(counts(&[released, write(&approved(3, 9, &[2, 3]))]).unwrap(), [3, 2]);
}

#[test]
fn approvals_of_other_raises_and_ledgers_are_refused() {
    let other_deadline = counts(&[write(&approved(3, 9, &[1])), write(&approved(3, 8, &[2]))]);
    assert!(other_deadline.unwrap_err().sentence().contains("different raises"));
    let raises = read(&write(&approved(3, 9, &[1]))).unwrap();
    let other_ledger = unite(raises, &LedgerId([2; 32])).err().unwrap();
    assert!(other_ledger.sentence().contains("not valid for this ledger"));
    let mut changed = approved(3, 9, &[1, 2]);
    changed[0].1[1].signature = changed[0].1[0].signature;
    assert!(counts(&[write(&changed)]).unwrap_err().sentence().contains("not valid for this ledger"));
}
