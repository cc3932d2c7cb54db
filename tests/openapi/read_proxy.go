// Uses the proxy through the unedited client that openapi-generator makes. `.ci/openapi` runs it, with the
// proxy's URL, a folder of proofs, and "tolerant" or "strict". ReadProxy.java does the same in Java.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	. "example/ledger"
)

const hour int64 = 3_600_000

var (
	ctx    = context.Background()
	api    *LedgerAPIService
	holder = strings.Repeat("33", 16)
	// The mode also names the keys, the topic and the leases.
	proxy, proofs, mode = os.Args[1], os.Args[2], os.Args[3]
	a, b, none          = new(mode + "/a"), new(mode + "/b"), new(mode + "/none")
	binaryKey           = hex.EncodeToString([]byte(mode + "/\xff"))
)

func main() {
	config := NewConfiguration()
	config.Servers[0].URL = proxy
	api = NewAPIClient(config).LedgerAPI
	outcome := operations()
	reads(outcome)
	watch(outcome)
	contract()
	problems()

	lease := verify(string(must(os.ReadFile(filepath.Join(proofs, "lease.json")))))
	same("state job me", lease.Kind, *lease.Name, *lease.Lease.About)
	rights := verify(string(must(os.ReadFile(filepath.Join(proofs, "rights.json")))))
	same("rights true true", rights.Kind, *rights.MaySend, *rights.MayRead)
	err := json.Unmarshal([]byte(`{"found":true,"height":1,"guarantee":"current","later":1}`), new(Reading))
	same(fmt.Sprint(mode == "tolerant"), err == nil)
	fmt.Println("the", mode, "generated Go client reads every kind of output of the proxy")
}

func operations() *Outcome {
	request := writing(
		Operation{Op: "put", Key: a, Value: new("0")},
		Operation{Op: "cas", Key: a, Expect: new("0"), Value: new("1")},
		Operation{Op: "put-if-absent", Key: b, ValueHex: new("ff")},
		Operation{Op: "expire", Key: b, LastsMs: new(hour)},
		Operation{Op: "delete", Key: none},
		Operation{Op: "get", Key: a},
		Operation{Op: "get", Key: b},
		Operation{Op: "get", Key: none},
		Operation{Op: "append", Topic: &mode, Entry: new("a")},
		Operation{Op: "append", Topic: &mode, EntryHex: new("ff")},
		Operation{Op: "acquire", Name: &mode, Holder: &holder, LastsMs: new(hour), About: new("me")},
		Operation{Op: "acquire", Name: new(mode + "2"), Holder: &holder, LastsMs: new(hour), AboutHex: new("ff")},
		Operation{Op: "holds", Name: &mode},
		Operation{Op: "holds", Name: new("free")},
		Operation{Op: "put", KeyHex: &binaryKey, Value: new("2")},
	)
	outcome := commit(request)
	o := outcome.Outputs
	same("committed 15", outcome.Outcome, len(o))
	same("false true false true false", *o[0].Existed, *o[1].Existed, *o[2].Existed, *o[3].Existed, *o[4].Existed)
	same("true 1 "+revision(outcome), *o[5].Found, *o[5].Value, *o[5].Revision)
	same("<nil> ff false", o[6].Value, *o[6].ValueHex, *o[7].Found)
	same("0 1", *o[8].Index, *o[9].Index)
	lease := o[10].Lease
	same("true me "+holder, *o[10].Found, *lease.About, lease.Holder)
	same("ff", *o[11].Lease.AboutHex)
	same(text(lease)+" false <nil>", text(o[12].Lease), *o[13].Found, o[13].Lease)

	guard := Operation{Op: "guard", Name: &mode, Fence: &lease.Fence}
	o = commit(writing(guard, Operation{Op: "release", Name: &mode, Holder: &holder})).Outputs
	same("true true", *o[0].Existed, *o[1].Existed)

	proven := verify(*outcome.Receipt)
	same("receipt kv "+lease.Sender, proven.Kind, *proven.App, *proven.Sender)
	same(text(request.Operations), text(proven.Operations))
	same(text(outcome.Outputs), text(proven.Outcome.Outputs))
	return outcome
}

func reads(outcome *Outcome) {
	reading := get(GetRequest{Key: a, Proof: new(true)})
	same("1 current "+revision(outcome), *reading.Value, reading.Guarantee, *reading.Revision)
	proven := verify(*reading.Proof)
	same("state "+*a+" 1", proven.Kind, *proven.Key, *proven.Value)
	reading = get(GetRequest{Key: b, Proof: new(true)})
	same(fmt.Sprint("ff ", outcome.TimeMs+hour), *reading.ValueHex, *reading.ExpiresMs)
	same("ff", *verify(*reading.Proof).ValueHex)
	reading = get(GetRequest{KeyHex: new("fe"), Proof: new(true)})
	proven = verify(*reading.Proof)
	same("false false fe", reading.Found, *proven.Found, *proven.KeyHex)

	page := list(ListRequest{Prefix: new(mode + "/"), Limit: new(int32(2))})
	same("agreed true", page.Guarantee, page.More)
	same(*a+" 1 ff", *page.Entries[0].Key, *page.Entries[0].Value, *page.Entries[1].ValueHex)
	page = list(ListRequest{Prefix: new(mode + "/"), After: page.Next})
	same("false "+binaryKey, page.More, *page.Entries[0].KeyHex)
	page = list(ListRequest{Topic: &mode, Limit: new(int32(1))})
	same("0 a "+outcome.Txid, *page.Entries[0].Index, *page.Entries[0].Entry, *page.Entries[0].Txid)
	page = list(ListRequest{Topic: &mode, After: page.Next})
	same("1 ff", *page.Entries[0].Index, *page.Entries[0].EntryHex)
}

func watch(outcome *Outcome) {
	client := http.Client{Timeout: 3 * time.Minute}
	response := must(client.Get(fmt.Sprintf("%s/verified/v1/watch?topic=%s&from_block=%d", proxy, mode, outcome.Height)))
	defer response.Body.Close()
	for lines := bufio.NewScanner(response.Body); lines.Scan(); {
		if data, isData := strings.CutPrefix(lines.Text(), "data: "); isData {
			var event Event
			same("<nil>", json.Unmarshal([]byte(data), &event))
			same("a ff", *event.Changes[0].Entry, *event.Changes[1].EntryHex)
			return
		}
	}
	panic("the watch has no event")
}

// counter.wat returns what follows an o, and refuses an r.
func contract() {
	app := "counter"
	same("hi", *commit(SignRequest{App: &app, Request: new("ohi")}).Output)
	binary := commit(SignRequest{App: &app, RequestHex: new("6fff")})
	same("ff 6fff", *binary.OutputHex, *verify(*binary.Receipt).RequestHex)
	answer := query(QueryRequest{App: app, Request: new("ohi")})
	same("true hi agreed", answer.Ok, *answer.Output, answer.Guarantee)
	same("ff", *query(QueryRequest{App: app, RequestHex: new("6fff")}).OutputHex)
	answer = query(QueryRequest{App: app, Request: new("r")})
	same("false no true", answer.Ok, *answer.Output, strings.HasPrefix(*answer.Code, "Q"))
	same("1", len(list(ListRequest{App: &app}).Entries))
	refused := conflict(sign(SignRequest{App: &app, Request: new("r")}))
	same("failed no false", refused.Outcome, *refused.Output, *refused.Busy)
}

func problems() {
	read := Operation{Op: "get", Key: a}
	failed := conflict(sign(writing(read, Operation{Op: "cas", Key: a, Expect: new("0"), Value: new("2")})))
	same("failed 1", failed.Outcome, *failed.Operation)
	same("failed", verify(*failed.Receipt).Outcome.Outcome)

	late := sign(SignRequest{Operations: []Operation{read}, ValidForMs: new(int64(1_000))})
	for commit(writing(read)).TimeMs <= *late.ValidUntilMs {
		time.Sleep(200 * time.Millisecond)
	}
	expired := conflict(late)
	same("expired expiry", expired.Outcome, verify(*expired.Receipt).Kind)
}

func conflict(signed *Signed) *Outcome {
	_, response, err := api.Submit(ctx).Signed(*signed).Execute()
	failure, isAnswer := errors.AsType[*GenericOpenAPIError](err)
	if !isAnswer {
		panic(fmt.Sprint("expected a problem, but found ", err))
	}
	problem := failure.Model().(Problem)
	same("409 409 false", response.StatusCode, problem.Status, *problem.MayStillCommit)
	return problem.Outcome
}

func writing(operations ...Operation) SignRequest { return SignRequest{Operations: operations} }

func sign(r SignRequest) *Signed { return body(api.Sign(ctx).SignRequest(r).Execute()) }

func commit(r SignRequest) *Outcome { return body(api.Submit(ctx).Signed(*sign(r)).Execute()) }

func get(r GetRequest) *Reading { return body(api.Get(ctx).GetRequest(r).Execute()) }

func list(r ListRequest) *Page { return body(api.List(ctx).ListRequest(r).Execute()) }

func query(r QueryRequest) *Answer { return body(api.Query(ctx).QueryRequest(r).Execute()) }

func verify(proof string) *Proven {
	return body(api.Verify(ctx).VerifyRequest(VerifyRequest{Proof: proof, Expect: new("any")}).Execute())
}

func revision(outcome *Outcome) string { return fmt.Sprint(outcome.Height, ".", *outcome.Index) }

func text(value any) string { return string(must(json.Marshal(value))) }

func body[T any](value T, _ *http.Response, err error) T { return must(value, err) }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func same(expected string, values ...any) {
	if found := strings.TrimSpace(fmt.Sprintln(values...)); found != expected {
		panic("expected " + expected + ", but found " + found)
	}
}
