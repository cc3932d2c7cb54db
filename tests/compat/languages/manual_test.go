package languages

import (
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"quorate/tests/compat/harness"
)

// usualAddress is the proxy's address in the manual. Tests replace it with a free one.
const usualAddress = "127.0.0.1:7300"

// block is a fenced block of the manual.
type block struct{ fence, text string }

// step is a command of a console block, with what it prints.
type step struct{ command, output string }

func manual(t *testing.T) (blocks []block) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/develop/any-language.md")
	harness.Check(t, err)
	for _, match := range regexp.MustCompile("(?ms)^```(\\w+)\n(.*?)^```$").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, block{match[1], match[2]})
	}
	return blocks
}

func (b block) isProgram() bool {
	return slices.Contains([]string{golang.fence, java.fence, csharp.fence}, b.fence)
}

func (b block) steps() (steps []step) {
	for _, text := range strings.Split("\n"+b.text, "\n$ ")[1:] {
		command, output, _ := strings.Cut(text, "\n")
		steps = append(steps, step{command, output})
	}
	return steps
}

// heights differ from run to run.
var heights = regexp.MustCompile(`("height":|"revision":")\d+`)

func (s step) expect(t *testing.T, output string) {
	t.Helper()
	plain := func(text string) string { return heights.ReplaceAllString(strings.TrimSpace(text), "${1}N") }
	if plain(output) != plain(s.output) {
		t.Fatalf("%s printed\n%s\nbut the manual shows\n%s", s.command, output, s.output)
	}
}

func runProgramOfTheManual(t *testing.T, l language) {
	blocks := manual(t)
	at := slices.IndexFunc(blocks, func(b block) bool { return b.fence == l.fence })
	if at < 0 || at+1 == len(blocks) || len(blocks[at+1].steps()) != 1 {
		t.Fatalf("the manual has no %s block that one command follows", l.fence)
	}
	source, shown := blocks[at].text, blocks[at+1].steps()[0]
	if lines := strings.Count(source, "\n"); lines >= 40 {
		t.Errorf("the program has %d lines", lines)
	}
	_, program, _ := strings.Cut(shown.command, " -- ")
	shell := l.install(t, strings.TrimPrefix(program, l.run+" "), source)

	t.Run("as shown", func(t *testing.T) {
		shown.expect(t, shell.run(t, strings.Replace(shown.command, usualAddress, "127.0.0.1:0 --port 0", 1)))
	})

	proxy := harness.Ledger(t).HTTPProxy(t, "--timeout", harness.Patience.String())
	// through runs the program. The first answers of `submit` are replaced with these. It returns what was submitted.
	through := func(t *testing.T, faults ...*answer) (output string, submitted []string, err error) {
		var lock sync.Mutex
		url := relay(t, func(request request) *answer {
			passed := request.pass(proxy.HTTP)
			lock.Lock()
			defer lock.Unlock()
			if request.route == "submit" {
				if submitted = append(submitted, request.body); len(submitted) <= len(faults) {
					return faults[len(submitted)-1]
				}
			}
			return passed
		})
		output, err = shell.try(t, "QUORATE_PROXY="+url+" "+program)
		lock.Lock()
		defer lock.Unlock()
		return output, submitted, err
	}
	t.Run("submits the same bytes after no answer and 503", func(t *testing.T) {
		output, submitted, err := through(t, nil, &answer{http.StatusServiceUnavailable, `{"detail":"not known yet"}`})
		harness.Check(t, err)
		shown.expect(t, output)
		if len(submitted) < 3 || len(slices.Compact(slices.Clone(submitted))) != 1 {
			t.Fatalf("it submitted %q", submitted)
		}
	})
	t.Run("fails after 409", func(t *testing.T) {
		_, submitted, err := through(t, &answer{http.StatusConflict, `{"detail":"it has expired"}`})
		if err == nil || !strings.Contains(err.Error(), "it has expired") || len(submitted) != 1 {
			t.Fatalf("it submitted %d times, and ended with: %v", len(submitted), err)
		}
	})
}
