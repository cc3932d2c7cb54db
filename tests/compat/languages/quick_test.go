package languages

import (
	"regexp"
	"strings"
	"testing"

	"quorate/tests/compat/harness"
)

var golang = language{
	fence:   "go",
	appends: "main.go",
	run:     "go run",
	check:   `gofmt -d "$1" && go vet "$1"`,
}

func TestGoProgramOfTheManual(t *testing.T) {
	t.Parallel()
	runProgramOfTheManual(t, golang)
}

func TestGoAppendsExactlyOnce(t *testing.T) {
	t.Parallel()
	appendExactlyOnce(t, golang)
}

func TestCurlCommandsOfTheManual(t *testing.T) {
	t.Parallel()
	proxy := harness.Ledger(t).HTTPProxy(t, "--timeout", harness.Patience.String())
	shell, variables, ran := newShell(t), "", 0
	assignment := regexp.MustCompile(`^\w+=\S+$`)
	blocks := manual(t)
	for i, block := range blocks {
		if block.fence != "console" || blocks[i-1].isProgram() {
			continue
		}
		for _, step := range block.steps() {
			command := strings.ReplaceAll(step.command, usualAddress, proxy.HTTP)
			if assignment.MatchString(command) {
				variables += command + "\n"
				continue
			}
			var output string
			// On a busy machine, curl's time limit can end a watch before its first event.
			harness.Await(t, "the output of "+command, func() bool {
				output = shell.run(t, variables+command)
				return output != "" || !strings.Contains(command, "/watch?")
			})
			step.expect(t, output)
			ran++
		}
	}
	if ran == 0 {
		t.Fatal("the manual has no commands")
	}
}
