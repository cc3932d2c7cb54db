package languages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// commandLimit only ends a command that hangs.
const commandLimit = 5 * time.Minute

type language struct {
	// fence marks its block in the manual, and appends names its file in the folder appends.
	fence, appends string
	// run comes before the name of a source file. check fails if the file $1 causes a warning.
	run, check string
	prepare    func(*testing.T, *shell)
}

// install returns a shell whose folder has the checked source file.
func (l language) install(t *testing.T, file, source string) *shell {
	t.Helper()
	s := newShell(t)
	if l.prepare != nil {
		l.prepare(t, s)
	}
	s.write(t, file, source)
	s.run(t, "set -- "+file+"\n"+l.check)
	return s
}

// shell runs commands in an empty folder, with the program under test as `quorate`.
type shell struct {
	home, bin, work string
	env             []string
}

func newShell(t *testing.T) *shell {
	t.Helper()
	// The name of t.TempDir can be too long for a Unix socket.
	home, err := os.MkdirTemp("", "languages")
	harness.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(home) })
	s := &shell{home: home, bin: filepath.Join(home, "bin"), work: filepath.Join(home, "work")}
	harness.Check(t, os.Mkdir(s.bin, 0o700))
	harness.Check(t, os.Mkdir(s.work, 0o700))
	harness.Check(t, os.Symlink(harness.Program(t, "QUORATE"), filepath.Join(s.bin, "quorate")))
	// With a new cache, Go would compile its standard library again.
	cache, err := exec.Command("go", "env", "GOCACHE").Output()
	harness.Check(t, err)
	s.env = slices.DeleteFunc(os.Environ(), func(setting string) bool { return strings.HasPrefix(setting, "QUORATE_") })
	s.env = append(s.env, "PATH="+s.bin+":"+os.Getenv("PATH"), "GOCACHE="+strings.TrimSpace(string(cache)),
		"XDG_CACHE_HOME="+home, "XDG_STATE_HOME="+home, "XDG_DATA_HOME="+home, "TMPDIR="+home,
		"no_proxy=127.0.0.1", "NO_PROXY=127.0.0.1")
	return s
}

func (s *shell) write(t *testing.T, file, content string) {
	t.Helper()
	harness.Check(t, os.WriteFile(filepath.Join(s.work, file), []byte(content), 0o600))
}

// try returns the standard output of a script. An error has the standard error too.
func (s *shell) try(t *testing.T, script string) (string, error) {
	var stderr strings.Builder
	command := exec.CommandContext(harness.Within(t, commandLimit), "bash", "-c", script)
	command.Dir, command.Env, command.Stderr = s.work, s.env, &stderr
	// `go run` and `dotnet run` have children, which must end too.
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGTERM) }
	command.WaitDelay = harness.Patience
	output, err := command.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, output, &stderr)
	}
	return string(output), err
}

// run returns the standard output of a script that must succeed.
func (s *shell) run(t *testing.T, script string) string {
	t.Helper()
	output, err := s.try(t, script)
	harness.Check(t, err)
	return output
}
