use super::*;
use std::os::unix::net::UnixListener;

fn blob(kind: &[u8], bytes: &[u8]) -> Vec<u8> {
    Writer::untagged().long(kind).long(bytes).finish()
}

#[test]
fn only_keys_of_ed25519_are_listed_and_no_cut_answer_counts() {
    let mut writer = Writer::untagged();
    writer.u8(KEYS).u32(2).long(&blob(b"ssh-rsa", &[1; 32])).long(b"old");
    let answer = writer.long(&blob(ED25519, &[2; 32])).long(b"ann").finish();
    assert_eq!(keys_in(&answer), Ok(vec![Offered { key: PublicKey([2; 32]), label: "ann".to_owned() }]));
    assert!((0..answer.len()).all(|cut| keys_in(&answer[..cut]) == Err(SignFault::Malformed)));
    assert_eq!(keys_in(&[KEYS, 255, 255, 255, 255]), Err(SignFault::Malformed));
}

#[test]
fn a_signature_has_its_algorithm_and_its_length() {
    let answer =
        |kind: &[u8], bytes: &[u8]| Writer::untagged().u8(SIGNATURE).long(&blob(kind, bytes)).finish();
    assert_eq!(signature_in(&answer(ED25519, &[3; 64])), Ok(Signature([3; 64])));
    assert_eq!(signature_in(&[FAILURE]), Err(SignFault::Refused));
    for bad in [
        answer(b"ssh-ed448", &[3; 64]),
        answer(ED25519, &[3; 63]),
        [answer(ED25519, &[3; 64]), vec![0]].concat(),
    ] {
        assert_eq!(signature_in(&bad), Err(SignFault::Malformed));
    }
}

#[test]
fn the_limit_holds_for_an_agent_that_accepts_nothing_or_trickles() {
    let (folder, limit) = (tempfile::tempdir().unwrap(), Duration::from_millis(50));
    let (deaf, slow) = (folder.path().join("deaf"), folder.path().join("slow"));
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
    socket.bind(&SockAddr::unix(&deaf).unwrap()).and_then(|()| socket.listen(0)).unwrap();
    // The first request fills the backlog, so that the others cannot even connect.
    for _ in 0..3 {
        assert_eq!(exchange(&deaf, &[0; 1 << 20], limit), Err(SignFault::Late(limit)));
    }
    let listener = UnixListener::bind(&slow).unwrap();
    std::thread::spawn(move || {
        let mut client = listener.accept().unwrap().0;
        let mut sent = client.write_all(&[0, 1, 0, 0]);
        while sent.is_ok() {
            std::thread::sleep(limit / 5);
            sent = client.write_all(&[0]);
        }
    });
    assert_eq!(exchange(&slow, &[LIST], limit), Err(SignFault::Late(limit)));
}
