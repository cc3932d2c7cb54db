use super::*;
use quorate_types::limits::MAX_MEMBERS;

fn page(from_height: u64, limit: u32, oldest: u64, certified: u64) -> Option<Vec<u64>> {
    heights(v1::GetHeadersRequest { from_height, limit }, oldest, certified).map(Iterator::collect)
}

#[test]
fn a_page_stays_within_the_stored_and_certified_blocks() {
    assert_eq!(page(0, 3, 1, 10), Some(vec![8, 9, 10]));
    assert_eq!(page(0, 5, 9, 10), Some(vec![9, 10]));
    assert_eq!(page(4, 2, 1, 10), Some(vec![4, 5]));
    assert_eq!(page(9, 5, 9, 10), Some(vec![9, 10]));
    assert_eq!(page(8, 5, 9, 10), None);
    for (from, oldest, certified) in [(0, 1, 0), (1, 1, 0), (0, 11, 10), (11, 1, 10), (u64::MAX, 1, 10)] {
        assert_eq!(page(from, 5, oldest, certified), Some(vec![]));
    }
    for limit in [0, 256, 257, u32::MAX] {
        assert_eq!(page(1, limit, 1, 1_000), Some((1..=256).collect()));
        assert_eq!(page(0, limit, 1, 1_000), Some((745..=1_000).collect()));
    }
}

#[test]
fn a_full_page_with_the_most_members_is_below_2_mib() {
    let vote = v1::Vote { member: MAX_MEMBERS.into(), signature: vec![1; 64] };
    let certificate = v1::Certificate { votes: vec![vote; MAX_MEMBERS.into()], ..Default::default() };
    const OTHER_FIELDS: usize = 512;
    assert!((certificate.encoded_len() + OTHER_FIELDS) * (MAX_HEADERS as usize) < 2 << 20);
}
