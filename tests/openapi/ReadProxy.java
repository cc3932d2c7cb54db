// Uses the proxy through the unedited client that openapi-generator makes. `.ci/openapi` runs it,
// with the proxy's URL and a folder of proofs. read_proxy.go does the same in Go.

import java.net.URI;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.LedgerApi;
import org.openapitools.client.model.*;

public class ReadProxy {
  static final String HOLDER = "22".repeat(16);
  static final long HOUR = 3_600_000;
  static final ApiClient CLIENT = new ApiClient();
  static LedgerApi api;

  public static void main(String[] arguments) throws Exception {
    CLIENT.updateBaseUri(arguments[0]);
    api = new LedgerApi(CLIENT);
    Outcome outcome = operations();
    reads(outcome);
    watch(arguments[0], outcome);
    contract();
    problems();

    Proven lease = verify(Files.readString(Path.of(arguments[1], "lease.json")));
    same("state job me", lease.getKind(), lease.getName(), lease.getLease().getAbout());
    Proven rights = verify(Files.readString(Path.of(arguments[1], "rights.json")));
    same("rights true true", rights.getKind(), rights.getMaySend(), rights.getMayRead());
    var later = "{\"found\":true,\"height\":1,\"guarantee\":\"current\",\"later\":1}";
    same("true", CLIENT.getObjectMapper().readValue(later, Reading.class).getFound());
    System.out.println("the generated Java client reads every kind of output of the proxy");
  }

  static Outcome operations() throws Exception {
    var request =
        writing(
            op("put").key("java/a").value("0"),
            op("cas").key("java/a").expect("0").value("1"),
            op("put-if-absent").key("java/b").valueHex("ff"),
            op("expire").key("java/b").lastsMs(HOUR),
            op("delete").key("java/none"),
            op("get").key("java/a"),
            op("get").key("java/b"),
            op("get").key("java/none"),
            op("append").topic("java").entry("a"),
            op("append").topic("java").entryHex("ff"),
            op("acquire").name("java").holder(HOLDER).lastsMs(HOUR).about("me"),
            op("acquire").name("java2").holder(HOLDER).lastsMs(HOUR).aboutHex("ff"),
            op("holds").name("java"),
            op("holds").name("free"),
            op("put").keyHex("6a6176612fff").value("2"));
    Outcome outcome = commit(request);
    List<Output> o = outcome.getOutputs();
    same("committed 15", outcome.getOutcome(), o.size());
    same("[false, true, false, true, false]", o.stream().limit(5).map(Output::getExisted).toList());
    same(
        "true 1 " + revision(outcome),
        o.get(5).getFound(),
        o.get(5).getValue(),
        o.get(5).getRevision());
    same("null ff false", o.get(6).getValue(), o.get(6).getValueHex(), o.get(7).getFound());
    same("0 1", o.get(8).getIndex(), o.get(9).getIndex());
    Lease lease = o.get(10).getLease();
    same("true me " + HOLDER, o.get(10).getFound(), lease.getAbout(), lease.getHolder());
    same("ff", o.get(11).getLease().getAboutHex());
    same(
        "true false null",
        lease.equals(o.get(12).getLease()),
        o.get(13).getFound(),
        o.get(13).getLease());

    var guard = op("guard").name("java").fence(lease.getFence());
    o = commit(writing(guard, op("release").name("java").holder(HOLDER))).getOutputs();
    same("true true", o.get(0).getExisted(), o.get(1).getExisted());

    Proven proven = verify(outcome.getReceipt());
    same("receipt kv " + lease.getSender(), proven.getKind(), proven.getApp(), proven.getSender());
    same(request.getOperations().toString(), proven.getOperations());
    same(outcome.getOutputs().toString(), proven.getOutcome().getOutputs());
    return outcome;
  }

  static void reads(Outcome outcome) throws Exception {
    Reading text = api.get(new GetRequest().key("java/a").proof(true));
    same(
        "1 current " + revision(outcome), text.getValue(), text.getGuarantee(), text.getRevision());
    Proven proven = verify(text.getProof());
    same("state java/a 1", proven.getKind(), proven.getKey(), proven.getValue());
    Reading binary = api.get(new GetRequest().key("java/b").proof(true));
    same("ff " + (outcome.getTimeMs() + HOUR), binary.getValueHex(), binary.getExpiresMs());
    same("ff", verify(binary.getProof()).getValueHex());
    Reading absent = api.get(new GetRequest().keyHex("fe").proof(true));
    proven = verify(absent.getProof());
    same("false false fe", absent.getFound(), proven.getFound(), proven.getKeyHex());

    Page page = api.callList(new ListRequest().prefix("java/").limit(2));
    List<Entry> e = page.getEntries();
    same("agreed true", page.getGuarantee(), page.getMore());
    same("java/a 1 ff", e.get(0).getKey(), e.get(0).getValue(), e.get(1).getValueHex());
    page = api.callList(new ListRequest().prefix("java/").after(page.getNext()));
    same("false 6a6176612fff", page.getMore(), page.getEntries().get(0).getKeyHex());
    page = api.callList(new ListRequest().topic("java").limit(1));
    e = page.getEntries();
    same("0 a " + outcome.getTxid(), e.get(0).getIndex(), e.get(0).getEntry(), e.get(0).getTxid());
    e = api.callList(new ListRequest().topic("java").after(page.getNext())).getEntries();
    same("1 ff", e.get(0).getIndex(), e.get(0).getEntryHex());
  }

  static void watch(String proxy, Outcome outcome) throws Exception {
    var uri = URI.create(proxy + "/verified/v1/watch?topic=java&from_block=" + outcome.getHeight());
    var request = HttpRequest.newBuilder(uri).build();
    try (var lines =
        CLIENT.getHttpClient().send(request, HttpResponse.BodyHandlers.ofLines()).body()) {
      // An idle stream goes on sending ids.
      var data =
          lines.limit(50).filter(line -> line.startsWith("data: ")).findFirst().orElseThrow();
      var changes = CLIENT.getObjectMapper().readValue(data.substring(6), Event.class).getChanges();
      same("a ff", changes.get(0).getEntry(), changes.get(1).getEntryHex());
    }
  }

  // counter.wat returns what follows an o, and refuses an r.
  static void contract() throws Exception {
    same("hi", commit(new SignRequest().app("counter").request("ohi")).getOutput());
    Outcome binary = commit(new SignRequest().app("counter").requestHex("6fff"));
    same("ff 6fff", binary.getOutputHex(), verify(binary.getReceipt()).getRequestHex());
    Answer answer = api.query(new QueryRequest().app("counter").request("ohi"));
    same("true hi agreed", answer.getOk(), answer.getOutput(), answer.getGuarantee());
    same("ff", api.query(new QueryRequest().app("counter").requestHex("6fff")).getOutputHex());
    answer = api.query(new QueryRequest().app("counter").request("r"));
    same("false no true", answer.getOk(), answer.getOutput(), answer.getCode().startsWith("Q"));
    same("1", api.callList(new ListRequest().app("counter")).getEntries().size());
    Outcome refused = conflict(api.sign(new SignRequest().app("counter").request("r")));
    same("failed no false", refused.getOutcome(), refused.getOutput(), refused.getBusy());
  }

  static void problems() throws Exception {
    var get = op("get").key("java/a");
    Outcome failed =
        conflict(api.sign(writing(get, op("cas").key("java/a").expect("0").value("2"))));
    same("failed 1", failed.getOutcome(), failed.getOperation());
    same("failed", verify(failed.getReceipt()).getOutcome().getOutcome());

    Signed late = api.sign(writing(get).validForMs(1_000L));
    while (commit(writing(get)).getTimeMs() <= late.getValidUntilMs()) Thread.sleep(200);
    Outcome expired = conflict(late);
    same("expired expiry", expired.getOutcome(), verify(expired.getReceipt()).getKind());
  }

  static Outcome conflict(Signed signed) throws Exception {
    try {
      throw new AssertionError(api.submit(signed));
    } catch (ApiException error) {
      Problem problem = CLIENT.getObjectMapper().readValue(error.getResponseBody(), Problem.class);
      same("409 409 false", error.getCode(), problem.getStatus(), problem.getMayStillCommit());
      return problem.getOutcome();
    }
  }

  static Operation op(String name) {
    return new Operation().op(name);
  }

  static SignRequest writing(Operation... operations) {
    return new SignRequest().operations(List.of(operations));
  }

  static Outcome commit(SignRequest request) throws ApiException {
    return api.submit(api.sign(request));
  }

  static Proven verify(String proof) throws ApiException {
    return api.verify(new VerifyRequest().proof(proof).expect("any"));
  }

  static String revision(Outcome outcome) {
    return outcome.getHeight() + "." + outcome.getIndex();
  }

  static void same(String expected, Object... values) {
    var found = String.join(" ", Arrays.stream(values).map(Objects::toString).toList());
    if (!expected.equals(found))
      throw new AssertionError("expected " + expected + ", but found " + found);
  }
}
