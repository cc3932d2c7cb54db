package harness

import (
	"bufio"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"
)

// Patience limits each wait for something that a foreign program must do.
const Patience = 90 * time.Second

// Followed is a running program whose standard output is read line by line.
type Followed struct {
	*Process
	lines chan string
}

// Follow starts a program that goes on printing.
func Follow(t testing.TB, command *exec.Cmd) *Followed {
	t.Helper()
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	t.Cleanup(func() { reader.Close() })
	// A child of the program may keep its standard error open.
	command.Stdout, command.WaitDelay = writer, time.Second
	f := &Followed{Process: Start(t, command), lines: make(chan string)}
	go func() {
		defer close(f.lines)
		for scanner := bufio.NewScanner(reader); scanner.Scan(); {
			select {
			case f.lines <- scanner.Text():
			case <-t.Context().Done():
				return
			}
		}
	}()
	return f
}

// Line waits for the program's next line.
func (f *Followed) Line(t testing.TB) string {
	t.Helper()
	select {
	case line, open := <-f.lines:
		if !open {
			t.Fatalf("%s has ended", f.command)
		}
		return line
	case <-time.After(Patience):
		t.Fatalf("%s printed nothing for %v", f.command, Patience)
		return ""
	}
}

// Expect waits for the program's next lines, which must be these.
func (f *Followed) Expect(t testing.TB, lines ...string) {
	t.Helper()
	for i, want := range lines {
		if got := f.Line(t); got != want {
			t.Fatalf("%s printed %q after %q, not %q", f.command, got, lines[:i], want)
		}
	}
}

// StaysSilent fails if the program prints a line or ends within the period.
func (f *Followed) StaysSilent(t testing.TB, period time.Duration) {
	t.Helper()
	select {
	case line, open := <-f.lines:
		t.Fatalf("%s did not wait: it printed %q (still running: %t)", f.command, line, open)
	case <-time.After(period):
	}
}

// Await polls until the condition holds.
func Await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	for end := time.Now().Add(Patience); !condition(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited %v for %s", Patience, what)
		}
	}
}

// Together runs subtests at once, whatever the number of cores. It suits tests that mostly wait.
func Together(t *testing.T, tests map[string]func(*testing.T)) {
	var group sync.WaitGroup
	for name, test := range tests {
		group.Go(func() { t.Run(name, test) })
	}
	group.Wait()
}
