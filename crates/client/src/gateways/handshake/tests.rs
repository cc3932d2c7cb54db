use super::*;

const NOW_MS: u64 = 1_800_000_000_000;

/// Whether a connecting client has enough answers to stop waiting for more. `clocks` holds the time
/// reported by each gateway that has answered. `gateways` is the number of gateways that the client
/// knows. The ledger has four members.
fn enough(clocks: &[u64], gateways: usize) -> bool {
    is_enough(clocks.iter().copied(), gateways, &Quorums::new(4).unwrap(), NOW_MS)
}

#[test]
fn a_client_does_not_wait_for_a_machine_that_is_off() {
    assert!(!enough(&[], 4) && !enough(&[NOW_MS], 4));
    assert!(enough(&[NOW_MS, NOW_MS + 800], 4));
    assert!(enough(&[NOW_MS, NOW_MS], 3));
    assert!(enough(&[NOW_MS], 2) && enough(&[NOW_MS], 1));
}

/// The client corrects its clock using the median of the reported times. With fewer answers than a
/// quorum, a lying gateway could control the median.
#[test]
fn a_client_whose_clock_may_be_wrong_waits_for_a_quorum() {
    let apart = NOW_MS + 300_000;
    assert!(!enough(&[apart, apart], 4));
    assert!(!enough(&[apart, NOW_MS], 4));
    assert!(enough(&[apart, apart, apart], 4));
}

#[test]
fn a_client_begins_at_the_primary_and_not_where_one_gateway_says() {
    let begins = |claims: [(u32, u64, u32); 4]| {
        let statuses = claims.map(|(member, view, primary)| v1::Status {
            member,
            view,
            primary,
            active: true,
            state: "normal".to_owned(),
            ..Default::default()
        });
        preferred(&Vec::from_iter(statuses.iter().enumerate()), 2)
    };
    assert_eq!(begins([(0, 2, 2), (1, 2, 2), (2, 2, 2), (3, 2, 2)]), 2);
    assert_eq!(begins([(0, 2, 2), (1, 2, 2), (2, 2, 2), (3, 99, 3)]), 2, "it claims a later view");
    assert_eq!(begins([(0, 2, 2), (2, 2, 2), (2, 2, 2), (3, 2, 2)]), 0, "it poses as the primary");
}
