use super::*;

/// Starts a stream on a node with 1,000 blocks, whose state has `keys` with their expiry times.
pub(crate) fn follow(all: &Arc<ExpiryTables>, first: u64, keys: &[(&[u8], u64)]) -> Result<Follower, Status> {
    let entry = |(key, expires): &(&[u8], u64)| v1::KvEntry {
        key: key.to_vec(),
        expires_ms: Some(*expires),
        ..Default::default()
    };
    let page = v1::ReadLocalResponse { entries: keys.iter().map(entry).collect(), ..Default::default() };
    let (follower, _) = all.follow(first, 1, 1_000);
    while follower.load(|_| Ok(page.clone()))? {}
    Ok(follower)
}

/// The keys that expired in an empty block whose time equals its height.
fn expired(follower: &Follower, height: u64) -> Option<Vec<Vec<u8>>> {
    let header = Some(v1::Header { height, time_ms: height, ..Default::default() });
    follower.expired(height, &v1::Block { header, ..Default::default() }).unwrap()
}

fn limited(max_bytes: usize) -> Arc<ExpiryTables> {
    Arc::new(ExpiryTables { max_bytes, ..ExpiryTables::default() })
}

#[test]
fn streams_of_new_blocks_share_one_table_of_any_size() {
    let all = limited(1);
    let streams = [(); 256].map(|()| follow(&all, 1_001, &[(b"a", 1_002), (b"b", 1_003)]).unwrap());
    for stream in &streams {
        let found = [1_001, 1_002, 1_003].map(|height| expired(stream, height).unwrap().concat());
        assert_eq!(found, [&b""[..], b"a", b"b"]);
    }
    assert_eq!(all.follow(1_002, 1, 1_003).1, 1_002);
    assert_eq!(all.follow(1_010, 1, 1_009).1, 1_004, "a stream brings its table up to date");
    assert_eq!(lock(&all.tables).len(), 1);
}

#[test]
fn a_new_table_beyond_the_limit_is_refused_until_another_ends() {
    let (all, keys) = (limited(5_000), [(&[7; 1_000][..], 1_001)]);
    let [live, past] = [1_001, 900].map(|first| follow(&all, first, &keys).unwrap());
    assert_eq!(follow(&all, 800, &keys).err().unwrap().code(), tonic::Code::ResourceExhausted);
    drop(past);
    assert!(follow(&all, 800, &keys).is_ok());
    assert_eq!(expired(&live, 1_001).unwrap(), [keys[0].0]);
}

#[test]
fn a_table_that_began_in_the_future_is_not_shared() {
    let all = Arc::default();
    let _early = follow(&all, 2_000, &[]).unwrap();
    assert!(all.follow(2_000, 1, 1_999).0.load(|_| Ok(Default::default())).unwrap());
}

#[test]
fn a_table_forgets_the_keys_that_expired_long_ago() {
    let large = vec![7; HISTORY_BYTES];
    let stream = follow(&Arc::default(), 1_001, &[(b"a", 1_001), (&large, 1_002), (b"b", 1_003)]).unwrap();
    let count = |height| expired(&stream, height).map(|keys| keys.len());
    assert_eq!([1_001, 1_002, 1_003].map(count), [Some(1); 3]);
    assert_eq!([1_001, 1_002, 1_003].map(count), [None, Some(1), Some(1)]);
}
