package services

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

const (
	datacenter = "eu-west"

	// A busy machine can take more than Vault's default of 5 s for a large secret.
	onEtcd = `storage "etcd" {
		address = "http://%s"
		ha_enabled = "true"
		request_timeout = "60s"
	}`
	// Vault would also register itself in the catalog, which the proxy lacks.
	onConsul = `storage "consul" {
		address = "%s"
		datacenter = "` + datacenter + `"
		disable_registration = "true"
	}`
)

func TestVault(t *testing.T) {
	ledger := harness.Ledger(t)
	first, second := ledger.Proxy(t, "--datacenter", datacenter), ledger.Proxy(t, "--datacenter", datacenter)
	etcd, consul := realEtcd(t), realConsul(t, datacenter)
	harness.Together(t, map[string]func(*testing.T){
		"proxies as etcd":   func(t *testing.T) { failOver(t, onEtcd, first.Etcd, second.Etcd) },
		"proxies as Consul": func(t *testing.T) { failOver(t, onConsul, first.Consul, second.Consul) },
		"real etcd":         func(t *testing.T) { failOver(t, onEtcd, etcd, etcd) },
		"real Consul":       func(t *testing.T) { failOver(t, onConsul, consul, consul) },
	})
}

type vault struct {
	*harness.Process
	url, token string
}

func startVault(t *testing.T, storage, store string) *vault {
	ip, ports := freePorts(t)
	settings := fmt.Sprintf(storage, store) + fmt.Sprintf(`
		disable_mlock = true
		api_addr = "http://%[1]s:%[2]d"
		cluster_addr = "https://%[1]s:%[3]d"
		listener "tcp" {
			address = "%[1]s:%[2]d"
			cluster_address = "%[1]s:%[3]d"
			tls_disable = true
		}`, ip, ports[0], ports[1])
	file := filepath.Join(t.TempDir(), "vault.hcl")
	harness.Check(t, os.WriteFile(file, []byte(settings), 0o600))
	v := &vault{Process: start(t, "VAULT_BINARY", "server", "-config", file), url: fmt.Sprintf("http://%s:%d/v1/", ip, ports[0])}
	awaitOK(t, http.MethodGet, v.url+"sys/seal-status")
	return v
}

// call sends a request that must succeed, and reads its answer into `answer`, unless that is nil.
func (v *vault) call(t *testing.T, method, path, body string, answer any) {
	t.Helper()
	status, text := ask(method, v.url+path, body, http.Header{"X-Vault-Token": {v.token}})
	if status != http.StatusOK && status != http.StatusNoContent {
		t.Fatalf("%s %s: status %d: %.500s", method, path, status, text)
	}
	if answer != nil {
		harness.Check(t, json.Unmarshal([]byte(text), answer))
	}
}

// awaitRole waits for the status by which Vault tells that it is active (200) or a standby (429).
func (v *vault) awaitRole(t *testing.T, role int) {
	t.Helper()
	harness.Await(t, fmt.Sprint("Vault's health ", role), func() bool {
		status, _ := ask(http.MethodGet, v.url+"sys/health", "", nil)
		return status == role
	})
}

func (v *vault) store(t *testing.T, name, secret string) {
	t.Helper()
	v.call(t, http.MethodPut, "secret/"+name, `{"value":"`+secret+`"}`, nil)
}

func (v *vault) has(t *testing.T, name, secret string) {
	t.Helper()
	var answer struct{ Data struct{ Value string } }
	if v.call(t, http.MethodGet, "secret/"+name, "", &answer); answer.Data.Value != secret {
		t.Errorf("the secret %s has changed to %d bytes: %.50s", name, len(answer.Data.Value), answer.Data.Value)
	}
}

// failOver starts two Vaults, one on each store, and kills the one that has stored the secrets.
func failOver(t *testing.T, storage, firstStore, secondStore string) {
	first := startVault(t, storage, firstStore)
	var made struct {
		Keys  []string
		Token string `json:"root_token"`
	}
	first.call(t, http.MethodPut, "sys/init", `{"secret_shares":1,"secret_threshold":1}`, &made)
	unseal := func(v *vault, role int) {
		v.token = made.Token
		v.call(t, http.MethodPut, "sys/unseal", `{"key":"`+made.Keys[0]+`"}`, nil)
		v.awaitRole(t, role)
	}
	unseal(first, http.StatusOK)
	second := startVault(t, storage, secondStore)
	unseal(second, http.StatusTooManyRequests)

	first.call(t, http.MethodPost, "sys/mounts/secret", `{"type":"kv"}`, nil)
	secrets := map[string]string{}
	for name, secret := range map[string]string{"small": "swordfish", "400KB": strings.Repeat("0123456789", 40_000)} {
		t.Run("stores "+name, func(t *testing.T) {
			first.store(t, name, secret)
			secrets[name] = secret
		})
	}

	t.Run("fails over", func(t *testing.T) {
		second.awaitRole(t, http.StatusTooManyRequests)
		first.Kill()
		second.awaitRole(t, http.StatusOK)
		second.store(t, "later", "marlin")
		secrets["later"] = "marlin"
		// The new leader's cache is empty, so these come from the store.
		for name, secret := range secrets {
			second.has(t, name, secret)
		}
	})
}
