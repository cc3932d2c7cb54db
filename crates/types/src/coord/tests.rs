use super::*;
use crate::layout::LayoutError;
use crate::roles::KeyRange;

fn put(key: &[u8]) -> Op {
    Op::Put(Put { key: key.to_vec(), value: Some(b"v".to_vec()), lease: Some(0) })
}

fn nested(depth: usize) -> Request {
    (1..depth).fold(put(b"k"), |op, _| Op::Txn(Txn { failure: vec![op], ..Txn::default() })).into()
}

fn bundle(requests: &[Request], length: usize) -> Vec<u8> {
    encode_requests(requests, length)
}

fn staged(key: &[u8]) -> Op {
    Op::PutStaged(Staged { key: key.to_vec(), staged_under: 3, pieces: vec![[1; 32], [2; 32]], lease: None })
}

fn grant() -> LeaseGrant {
    LeaseGrant { id: -7, ttl_s: 2, scope: KeyRange::prefix(b"a"), ending: Ending::Detach, note: vec![9] }
}

#[test]
fn a_put_has_these_bytes() {
    let expected = "01 01 00000000 00000001 01 00000001 6b 01 00000001 76 01 0000000000000000 00000000 0000";
    assert_eq!(hex::encode(bundle(&[put(b"k").into()], 37)), expected.replace(' ', ""));
}

#[test]
fn every_request_reads_back_with_any_padding() {
    let compare = |relation, target| Compare { range: KeyRange::key(b"k"), relation, target };
    let txn = Txn {
        compare: vec![
            compare(Relation::Equal, Target::Version(1)),
            compare(Relation::Greater, Target::Created(2)),
            compare(Relation::Less, Target::Modified(-3)),
            compare(Relation::NotEqual, Target::Value(vec![0])),
            compare(Relation::Equal, Target::Lease(5)),
        ],
        success: vec![Op::Put(Put { key: vec![0], value: None, lease: None }), Op::Delete(KeyRange::ALL)],
        failure: vec![Op::CheckRevision(4)],
    };
    let requests = [
        Request::Txn(txn),
        nested(16),
        Request::Grant(grant()),
        Request::Renew(1),
        Request::Revoke { id: 1, serial: Some(0) },
        Request::Compact(3),
        Request::Skip,
        Request::Revoke { id: 1, serial: None },
    ];
    for length in [0, 5_000] {
        assert_eq!(decode_bundle(&bundle(&requests, length)).unwrap(), requests);
    }
}

#[test]
fn the_decoder_refuses_what_is_no_bundle() {
    let whole = bundle(&[put(b"k").into()], 0);
    (2..whole.len()).for_each(|length| assert_eq!(decode_bundle(&whole[..length]), Err(LayoutError::Short)));
    assert_eq!(decode_bundle(&[1, 6, 0, 6]), Err(LayoutError::Trailing));
    assert_eq!(decode_bundle(&[1, 1, 255, 255, 255, 255]), Err(LayoutError::Short));
    let too_many = bundle(&vec![Request::Skip; MAX_REQUESTS + 1], 0);
    for payload in [&[0, 6][..], &[2, 6], &[1, 9], &bundle(&[nested(33)], 0), &too_many] {
        assert!(matches!(decode_bundle(payload), Err(LayoutError::Invalid(_))), "{payload:?}");
    }
}

#[test]
fn the_first_byte_says_whether_a_request_needs_the_upgrade() {
    let hidden = Op::Txn(Txn { failure: vec![staged(b"k")], ..Txn::default() });
    for request in [Request::Stage { lease: -1, bytes: vec![0] }, Request::Advance(9), hidden.into()] {
        let requests = [Request::Skip, request];
        let mut payload = bundle(&requests, 500);
        assert_eq!((payload[0], decode_bundle(&payload).unwrap()), (2, requests.to_vec()));
        payload[0] = 1;
        assert_eq!(decode_bundle(&payload), Err(LayoutError::Invalid("kind of payload")));
    }
}

#[test]
fn wider_rules_let_no_lease_weigh_less() {
    let weights = |bytes| [RULES, WIDER_RULES].map(|rules| rules.max_lease_weight(bytes));
    assert_eq!([512, 2_048, 4_096, 256 << 10].map(weights), [[8, 8], [32, 32], [64, 96], [4_096, 8_160]]);
}

#[test]
fn each_limit_admits_its_last_value() {
    let list = |count| Request::Txn(Txn { failure: vec![put(b"k"); count], ..Txn::default() });
    let ttl = |ttl_s| Request::Grant(LeaseGrant { ttl_s, ..grant() });
    let note = |length| Request::Grant(LeaseGrant { note: vec![0; length], ..grant() });
    let scope = |length| Request::Grant(LeaseGrant { scope: KeyRange::key(&vec![1; length]), ..grant() });
    let piece = |length| Request::Stage { lease: 1, bytes: vec![0; length] };
    for (good, bad, code) in [
        (piece(65_536), piece(65_537), Code::BadLength),
        (piece(1), piece(0), Code::BadLength),
        (Request::Advance(500_000_000_000), Request::Advance(500_000_000_001), Code::BadAdvance),
        (staged(&[1; 1_024]).into(), staged(&[1; 1_025]).into(), Code::BadKey),
        (put(&[1; 1_024]).into(), put(&[1; 1_025]).into(), Code::BadKey),
        (put(&[0]).into(), put(&[]).into(), Code::BadKey),
        (list(128), list(129), Code::TooManyOps),
        (nested(16), nested(17), Code::TooManyOps),
        (ttl(2), ttl(1), Code::BadTtl),
        (ttl(9_000_000_000), ttl(9_000_000_001), Code::BadTtl),
        (note(1_024), note(1_025), Code::BadLease),
        (scope(1_024), scope(1_025), Code::BadLease),
        (ttl(2), Request::Grant(LeaseGrant { id: 0, ..grant() }), Code::BadLease),
    ] {
        assert_eq!((good.check(&RULES), bad.check(&RULES)), (Ok(()), Err(code)));
    }
}

#[test]
fn the_longest_output_is_guaranteed_and_later_codes_read_as_refusals() {
    let outcomes = vec![Outcome { code: Code::NoSpace, revision: 9 }; MAX_REQUESTS];
    let output = Output { head: Head { revision: 9, serial: 3, bytes: 4, ..Head::EMPTY }, outcomes };
    let mut bytes = output.to_bytes();
    assert!(bytes.len() <= crate::rules::newest().min_output_bytes);
    assert_eq!(Output::from_bytes(&bytes).unwrap(), output);
    assert_eq!(std::mem::replace(&mut bytes[64], 200), 16);
    assert_eq!(Output::from_bytes(&bytes).unwrap().outcomes[0].code, Code::Unknown);
}
