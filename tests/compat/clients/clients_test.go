// Package clients runs npm's etcd3, which speaks gRPC, and PyPI's etcd3gw, which speaks JSON, through
// two proxies of one ledger.
//
// Both have a driver with the same commands. PYTHON_BINARY names a Python that has the packages of
// ../requirements.txt, and `npm ci` installs the rest.
package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// ttl is that of the drivers' locks.
const ttl = 10 * time.Second

type driver struct {
	interpreter, script string
	proxies             [2]string
}

// start runs a command of the driver. Its main proxy is the first or the second, by `turn`.
func (d driver) start(t *testing.T, turn int, command ...string) *harness.Followed {
	t.Helper()
	process := exec.Command(d.interpreter, append([]string{d.script, d.proxies[turn%2], d.proxies[1-turn%2]}, command...)...)
	// The user's settings for HTTP proxies must not apply.
	process.Env = []string{"PATH=" + os.Getenv("PATH"), "PYTHONUNBUFFERED=1"}
	return harness.Follow(t, process)
}

func TestClients(t *testing.T) {
	ledger := harness.Ledger(t)
	proxies := [2]string{ledger.Proxy(t).Etcd, ledger.Proxy(t).Etcd}
	for name, d := range map[string]driver{
		"etcd3":   {"node", "driver.js", proxies},
		"etcd3gw": {harness.Program(t, "PYTHON_BINARY"), "driver.py", proxies},
	} {
		t.Run(name, func(t *testing.T) {
			tests := map[string]func(*testing.T){
				"HoldersNeverOverlap":    d.holdersNeverOverlap,
				"KilledHolderIsReplaced": d.killedHolderIsReplaced,
			}
			for _, command := range []string{"keys", "watch", "lease"} {
				tests[command] = func(t *testing.T) { d.start(t, 0, command).Expect(t, "done") }
			}
			harness.Together(t, tests)
		})
	}
}

func (d driver) holdersNeverOverlap(t *testing.T) {
	const count, rounds = 4, 5
	log := filepath.Join(t.TempDir(), "log")
	var contenders []*harness.Followed
	for i := range count {
		contenders = append(contenders, d.start(t, i, "turns", log, fmt.Sprint(rounds)))
	}
	for _, contender := range contenders {
		contender.Expect(t, "done")
	}
	if turns, err := os.ReadFile(log); err != nil || string(turns) != strings.Repeat("in\nout\n", count*rounds) {
		t.Fatalf("the holders noted %q (%v)", turns, err)
	}
}

func (d driver) killedHolderIsReplaced(t *testing.T) {
	holder := d.start(t, 0, "hold")
	holder.Expect(t, "asking", "holding")
	heir := d.start(t, 1, "hold")
	heir.Expect(t, "asking")
	heir.StaysSilent(t, ttl+2*time.Second)
	holder.Kill()
	heir.Expect(t, "holding")
}
