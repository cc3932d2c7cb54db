use super::*;

/// Starts a stream on a node with 1,000 blocks, whose state has `keys` with their expiry times.
pub(crate) fn follow(all: &Arc<ExpiryTables>, first: u64, keys: &[(&[u8], u64)]) -> Result<Follower, Status> {
    let entry = |(key, expires): &(&[u8], u64)| v1::KvEntry {
        key: key.to_vec(),
        expires_ms: Some(*expires),
        ..Default::default()
    };
    let entries: Vec<_> = keys.iter().map(entry).collect();
    let pages = Arc::new(move |_| Ok((entries.clone(), Vec::new())));
    let (follower, _) = all.follow(first, Origin { pages, ..at(1_000) });
    while follower.load()? {}
    Ok(follower)
}

/// A node with all blocks up to `height`, on a ledger where keys have expired.
fn at(height: u64) -> Origin {
    Origin { oldest: 1, height, pages: Arc::new(|_| Ok(Default::default())), may_have_expired: true }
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
    assert_eq!(all.follow(1_002, at(1_003)).1, 1_002);
    assert_eq!(all.follow(1_010, at(1_009)).1, 1_004, "a stream brings its table up to date");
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
fn a_stream_that_begins_in_the_future_reads_every_block_until_then() {
    let (stream, from) = Arc::<ExpiryTables>::default().follow(2_000, at(1_000));
    assert_eq!((from, stream.is_complete(2_000).unwrap()), (1_001, true));
}

#[test]
fn a_table_knows_where_it_may_lack_keys() {
    let complete = |first, origin| {
        let (stream, _) = Arc::<ExpiryTables>::default().follow(first, origin);
        [first, 1_000, 1_001].map(|height| stream.is_complete(height).unwrap())
    };
    assert_eq!(complete(BLOCKS_BEFORE + 1, at(1_000)), [true; 3], "the stream reads all blocks");
    assert_eq!(complete(BLOCKS_BEFORE + 2, at(1_000)), [false, false, true]);
    assert_eq!(complete(10, Origin { oldest: 2, ..at(1_000) }), [false, false, true], "block 1 is pruned");
    assert_eq!(complete(900, Origin { may_have_expired: false, ..at(1_000) }), [true; 3]);

    let all = Arc::default();
    let _past = follow(&all, 900, &[]).unwrap();
    let (shared, _) = all.follow(900, at(1_000));
    assert!(!shared.is_complete(900).unwrap(), "a shared table hides no gap");
    assert_eq!(lock(&all.tables).len(), 1);
}

#[test]
fn a_table_forgets_the_keys_that_expired_long_ago() {
    let large = vec![7; HISTORY_BYTES];
    let stream = follow(&Arc::default(), 1_001, &[(b"a", 1_001), (&large, 1_002), (b"b", 1_003)]).unwrap();
    let count = |height| expired(&stream, height).map(|keys| keys.len());
    assert_eq!([1_001, 1_002, 1_003].map(count), [Some(1); 3]);
    assert_eq!([1_001, 1_002, 1_003].map(count), [None, Some(1), Some(1)]);
}
