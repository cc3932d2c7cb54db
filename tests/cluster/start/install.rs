//! Runs the commands of `docs/start/install.md` in empty folders, with a clone of the last commit.
//! Each program that they install must then run the README's session.

use std::path::Path;
use std::process::Command;
use support::harness::Place;
use support::pages;
use support::readme::run_session;

#[test]
#[ignore = "builds everything anew, which takes minutes, and needs the registries of Rust, Python and npm"]
fn the_commands_in_install_md_work() {
    let place = tempfile::tempdir().unwrap();
    let clone = place.path().join("quorate.git");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap();
    let cloned = Command::new("git").args(["clone", "--quiet", "--bare"]).arg(&root).arg(&clone).status();
    assert!(cloned.unwrap().success());
    // `.ci/full install` goes on with the program in this folder.
    let installed = root.join("target/install/root");
    drop(std::fs::remove_dir_all(&installed));
    let absent = place.path().join("absent");
    std::fs::create_dir(&absent).unwrap();
    for program in ["node", "nodejs", "npm", "npx"] {
        std::os::unix::fs::symlink("/bin/false", absent.join(program)).unwrap();
    }
    let path = format!("{}/bin:{}", installed.display(), std::env::var("PATH").unwrap());
    let mut sessions = 0;
    for (part, block) in pages::blocks(include_str!("../../../docs/start/install.md")).into_iter().enumerate()
    {
        let folder = place.path().join(part.to_string());
        std::fs::create_dir(&folder).unwrap();
        // Only the JavaScript client may need Node.js.
        let path = if block.contains("npm ") { path.clone() } else { format!("{}:{path}", absent.display()) };
        // Add `--port 0` to select a free port, which avoids conflicts with other programs.
        let block = block.replace("dev --", "dev --port 0 --");
        let block = match cfg!(target_arch = "x86_64") {
            true => block,
            false => block.replace(r#"RUSTFLAGS='--cfg curve25519_dalek_backend="avx512"' "#, ""),
        };
        let status = Command::new("sh")
            .args(["-eux", "-c", &block])
            .current_dir(&folder)
            .env("URL", format!("file://{}", clone.display()))
            .env("PATH", &path)
            .env("CARGO_INSTALL_ROOT", &installed)
            // Keep the build directory, so that the next run rebuilds only what has changed.
            .env("CARGO_TARGET_DIR", root.join("target/install"))
            .status();
        assert!(status.unwrap().success(), "{block}");
        let mut reader = Place::new();
        reader.program = if block.contains("cargo install") {
            installed.join("bin/quorate")
        } else if block.contains("release.sh") {
            let name = format!("quorate-{}-{}-linux", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH);
            folder.join(name).join("bin/quorate")
        } else {
            continue;
        };
        run_session(&reader);
        sessions += 1;
    }
    assert_eq!(sessions, 3, "from a clone, a git URL and an archive");
}
