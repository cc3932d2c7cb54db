use super::*;
use std::os::unix::fs::PermissionsExt;

fn file_of(name: &str, password: &str) -> UsersFile {
    let mut file = UsersFile::generate();
    file.set(name, password).unwrap();
    file
}

#[tokio::test]
async fn a_token_works_wherever_the_file_is_and_cannot_be_altered() {
    let mut file = file_of("shop.a", "pässword");
    file.set("shop.b", "other").unwrap();
    let (one, two) = (Users::new(file.clone()), Users::new(file.clone()));
    let token = one.log_in("shop.a", "pässword".into(), None).await.unwrap();
    assert!(!two.check(&token).unwrap().has_expired);
    assert!(two.check(&one.expired_token("shop.a")).unwrap().has_expired);
    for (name, password) in [("shop.a", "other"), ("shop.a", ""), ("nobody", "pässword")] {
        assert_eq!(one.log_in(name, password.into(), None).await, Err(LoginError::Wrong));
    }
    let (claim, _) = token.rsplit_once('.').unwrap();
    for altered in
        [token.replace("shop.a", "shop.b"), token.replace("a.", "a.9"), format!("{claim}."), "..".into()]
    {
        assert!(two.check(&altered).is_none(), "{altered}");
    }
    assert!(Users::new(UsersFile { secret: [0; 32], ..file }).check(&token).is_none());
}

#[tokio::test]
async fn a_token_lasts_while_it_is_used_also_if_other_users_change() {
    let mut file = file_of("shop", "secret");
    let (users, unused) = (Users::new(file.clone()), Users::new(file.clone()));
    let token = users.log_in("shop", "secret".into(), None).await.unwrap();
    let start = now();
    let works = |users: &Users, hours: u64| {
        users.check_at(&token, start + hours * 3_600).map(|pass| !pass.has_expired)
    };
    for hours in [23, 46, 70] {
        assert_eq!(works(&users, hours), Some(true), "{hours}");
    }
    file.set("other", "secret").unwrap();
    users.replace(file.clone());
    assert_eq!(works(&users, 90), Some(true));
    // A use that comes too late revives nothing.
    for hours in [115, 116] {
        assert_eq!(works(&users, hours), Some(false), "{hours}");
    }
    assert_eq!(works(&unused, 25), Some(false));
    users.replace(UsersFile { secret: [0; 32], ..file });
    assert_eq!(works(&users, 91), None);
}

#[tokio::test]
async fn a_flood_of_logins_from_one_address_does_not_hold_up_another() {
    let users = Users::new(file_of("shop", "right"));
    let queue = |client| users.0.spread.hash_one(client) % u64::from(QUEUES);
    let other =
        (0..=255).map(|last| Some(IpAddr::from([10, 0, 0, last]))).find(|ip| queue(*ip) != queue(None));
    let flood =
        futures_util::future::join_all((0..1_000).map(|_| users.log_in("shop", "wrong".into(), None)));
    tokio::select! {
        biased;
        _ = flood => panic!("the flood came first"),
        token = users.log_in("shop", "right".into(), other.unwrap()) => assert!(token.is_ok()),
    }
}

#[test]
fn a_file_is_read_as_people_save_it_unless_it_is_damaged_or_exposed() {
    let (dir, file) = (tempfile::tempdir().unwrap(), file_of("shop", "secret"));
    let read = |text: &str, mode| {
        let path = dir.path().join("users.toml");
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).unwrap();
        UsersFile::read(&path).map_err(|error| error.to_string())
    };
    let text = file.to_toml();
    assert!(read(&format!("\u{feff}{}", text.replace('\n', "\r\n").trim_end()), 0o600) == Ok(file.clone()));
    for (text, mode, why) in [
        (&*text, 0o644, "mode 0644"),
        ("", 0o600, "missing field `secret`"),
        (&text.replace("secret = \"", "secret = \"0"), 0o600, "64 hex digits"),
        (&text.replace("secret = \"", "secret = "), 0o600, "no file of users: line 2: "),
        (&text.replace("scrypt:14", "scrypt:40"), 0o600, "\"shop\" has no hash"),
    ] {
        let error = read(text, mode).err().unwrap();
        assert!(error.contains(why) && !error.contains(&hex::encode(file.secret)), "{error}");
    }
    for (name, password) in [("", "x"), ("a b", "x"), ("a:b", "x"), ("é", "x"), ("a", "")] {
        assert!(file.clone().set(name, password).is_err(), "{name}:{password}");
    }
}
