package languages

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

const prefix = "/verified/v1/"

type request struct{ route, contentType, body string }

// A nil answer is a lost one.
type answer struct {
	status int
	body   string
}

var upstream = http.Client{Timeout: 2 * harness.Patience, Transport: &http.Transport{MaxIdleConnsPerHost: 64}}

// pass lets the proxy at IP:PORT handle the request.
func (r request) pass(address string) *answer {
	response, err := upstream.Post("http://"+address+prefix+r.route, r.contentType, strings.NewReader(r.body))
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil
	}
	return &answer{response.StatusCode, string(body)}
}

// relay returns the URL of a server that answers as `handle` does. To lose an answer, it closes the connection.
func relay(t *testing.T, handle func(request) *answer) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		answer := handle(request{strings.TrimPrefix(r.URL.Path, prefix), r.Header.Get("Content-Type"), string(body)})
		if answer == nil {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(answer.status)
		io.WriteString(w, answer.body)
	}))
	t.Cleanup(server.Close)
	return server.URL
}
