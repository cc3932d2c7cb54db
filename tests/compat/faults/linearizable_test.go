package faults

import (
	"testing"
	"time"

	"quorate/tests/compat/harness"
)

func TestThreeProxiesAreLinearizableWhileThePrimaryDies(t *testing.T) {
	const workers, answers = 9, 1800
	ledger := harness.Ledger(t)
	h := record(t, []proxy{startProxy(t, ledger, nil), startProxy(t, ledger, nil), startProxy(t, ledger, nil)})
	stop := h.work(t, workers, time.Millisecond)
	awaitAnswers := func() {
		goal := h.answered() + answers
		if !holdsWithin(3*patience, func() bool { return h.answered() >= goal }) {
			t.Fatalf("only %d of %d requests were answered", h.answered(), goal)
		}
	}
	awaitAnswers()
	ledger.KillPrimary(t)
	awaitAnswers()
	stop()
	h.verify(t)
}
