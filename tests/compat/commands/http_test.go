package commands

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

// request makes a call for which the program has no command. It decodes the answer into `into`,
// unless that is nil.
func (p tool) request(t *testing.T, method, path, body string, into any) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+p.address+path, strings.NewReader(body))
	harness.Check(t, err)
	response, err := (&http.Client{Timeout: harness.Patience}).Do(request)
	harness.Check(t, err)
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	harness.Check(t, err)
	if into != nil && json.Unmarshal(answer, into) != nil {
		t.Fatalf("%s %s: %s: %s", method, path, response.Status, answer)
	}
	return response
}
