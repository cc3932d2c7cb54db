package patroni

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

// A host has what all members share.
type host struct {
	dir, python, postgres string
	// PostgreSQL refuses to run as root, so root runs the members as nobody. Otherwise this is nil.
	account *syscall.Credential
}

func newHost(t *testing.T) *host {
	h := &host{python: harness.Program(t, "PYTHON_BINARY"), postgres: os.Getenv("POSTGRES_BIN")}
	if _, err := exec.LookPath(filepath.Join(h.postgres, "initdb")); err != nil || !filepath.IsAbs(h.postgres) {
		t.Fatalf("set POSTGRES_BIN to the absolute path of the folder that has initdb: %v", err)
	}
	// Other users cannot enter t.TempDir.
	var err error
	h.dir, err = os.MkdirTemp("", "patroni")
	harness.Check(t, err)
	t.Cleanup(func() { os.RemoveAll(h.dir) })
	if os.Geteuid() != 0 {
		return h
	}
	nobody, err := user.Lookup("nobody")
	harness.Check(t, err)
	h.account = &syscall.Credential{}
	_, err = fmt.Sscan(nobody.Uid+" "+nobody.Gid, &h.account.Uid, &h.account.Gid)
	harness.Check(t, err)
	h.give(t, h.dir)
	// The checkout may be closed to other users too.
	environment := filepath.Join(h.dir, "python")
	harness.Check(t, os.CopyFS(environment, os.DirFS(filepath.Dir(filepath.Dir(h.python)))))
	h.python = filepath.Join(environment, "bin", filepath.Base(h.python))
	return h
}

func (h *host) give(t *testing.T, path string) {
	if h.account != nil {
		harness.Check(t, os.Chown(path, int(h.account.Uid), int(h.account.Gid)))
	}
}

// A member is one Patroni with its PostgreSQL.
type member struct {
	*harness.Process
	api, database, data, psql string
}

// freeAddresses picks ports for programs that cannot listen on port 0. On another loopback address
// than 127.0.0.1, no outgoing connection takes them meanwhile.
func freeAddresses(t *testing.T, ip string) (addresses [2]string) {
	for i := range addresses {
		listener, err := net.Listen("tcp", ip+":0")
		harness.Check(t, err)
		defer listener.Close()
		addresses[i] = listener.Addr().String()
	}
	return addresses
}

// start starts a member of the cluster that is named after its kind of store, "etcd3" or "consul".
func (h *host) start(t *testing.T, name, ip, store, proxy string) *member {
	return h.startWith(t, name, ip, store, section{"host": proxy})
}

type section = map[string]any

// startWith takes Patroni's whole section for the store.
func (h *host) startWith(t *testing.T, name, ip, store string, connection section) *member {
	dir := filepath.Join(h.dir, store+"-"+name)
	harness.Check(t, os.Mkdir(dir, 0o700))
	h.give(t, dir)
	addresses := freeAddresses(t, ip)
	m := &member{api: addresses[0], database: addresses[1], data: filepath.Join(dir, "data"), psql: filepath.Join(h.postgres, "psql")}
	settings, err := json.Marshal(section{
		"scope":    store,
		"name":     name,
		store:      connection,
		"restapi":  section{"listen": m.api, "connect_address": m.api},
		"watchdog": section{"mode": "off"},
		"bootstrap": section{
			"dcs":    section{"ttl": ttl.Seconds(), "loop_wait": 2, "retry_timeout": 9},
			"initdb": []string{"no-sync"},
		},
		"postgresql": section{
			"listen": m.database, "connect_address": m.database,
			"bin_dir": h.postgres, "data_dir": m.data, "pgpass": filepath.Join(dir, "pgpass"),
			"authentication": section{"superuser": section{"username": "postgres"}, "replication": section{"username": "copier"}},
			"pg_hba":         []string{"host all all 127.0.0.0/8 trust", "host replication all 127.0.0.0/8 trust"},
			"parameters":     section{"unix_socket_directories": dir, "fsync": "off", "shared_buffers": "16MB"},
			"basebackup":     section{"checkpoint": "fast"},
		},
	})
	harness.Check(t, err)
	// JSON is also YAML.
	file := filepath.Join(dir, "patroni.yml")
	harness.Check(t, os.WriteFile(file, settings, 0o600))
	h.give(t, file)

	command := exec.Command(h.python, "-m", "patroni", file)
	command.Dir, command.Env = dir, []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "LANG=C.UTF-8"}
	command.SysProcAttr = &syscall.SysProcAttr{Credential: h.account}
	// PostgreSQL keeps Patroni's standard error open.
	command.WaitDelay = time.Second
	t.Cleanup(m.quitDatabase)
	m.Process = harness.Start(t, command)
	return m
}

// crash ends Patroni and PostgreSQL, and gives neither the time to tell anyone.
func (m *member) crash() {
	m.Kill()
	m.quitDatabase()
}

func (m *member) quitDatabase() {
	// PostgreSQL removes this file when it ends.
	text, _ := os.ReadFile(filepath.Join(m.data, "postmaster.pid"))
	line, _, _ := strings.Cut(string(text), "\n")
	if pid, err := strconv.Atoi(line); err == nil && pid > 0 {
		syscall.Kill(pid, syscall.SIGQUIT)
	}
}

func (m *member) query(sql string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), harness.Patience)
	defer cancel()
	command := exec.CommandContext(ctx, m.psql, "--no-psqlrc", "--tuples-only", "--command", sql, "postgresql://postgres@"+m.database)
	command.Env = []string{}
	output, err := command.CombinedOutput()
	return strings.TrimSpace(string(output)), err
}

func (m *member) must(t *testing.T, sql string) string {
	t.Helper()
	output, err := m.query(sql)
	if err != nil {
		t.Fatalf("%s: %v\n%s", sql, err, output)
	}
	return output
}
