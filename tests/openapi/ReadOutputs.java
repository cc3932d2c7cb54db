// Uses a ledger through the unedited client that openapi-generator makes. `.ci/openapi` runs it, with the
// address of a node, and with the transaction of operations.json in hex.

import java.util.List;
import java.util.Objects;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.*;

public class ReadOutputs {
  public static void main(String[] arguments) throws Exception {
    var client = new ApiClient();
    client.updateBaseUri(arguments[0]);
    var api = new DefaultApi(client);

    Outcome outcome = api.submit(new Submitted().hex(arguments[1]), 30_000L, "committed", null);
    same("committed", outcome.getOutcome());
    String revision = outcome.getHeight() + "." + outcome.getIndex();
    checkOutputs(outcome.getOutputs(), revision);
    checkOutputs(api.outcome(outcome.getTxid(), 30_000L, null, null).getOutputs(), revision);
    Included included = api.block(outcome.getHeight()).getTransactions().get(outcome.getIndex());
    checkOutputs(included.getOutputs(), revision);
    same("a", included.getAppended().get(0).getEntry().getString());

    same("1", api.kvGet("text", null, null, null).getValue().getString());
    same(2, api.kvList(null, null, null, null, null, null, null).getEntries().size());
    same(1L, api.topic("log", null, null, null, null, null).getLength());
    same("me", api.lease("job", null, null, null).getLease().getAbout().getString());
    same(null, api.lease("free", null, null, null).getLease());
    same(null, api.members(null, null).getNextEpoch());
    same("normal", api.status().getState());
    try {
      throw new AssertionError(api.block(999L));
    } catch (ApiException error) {
      Problem problem = client.getObjectMapper().readValue(error.getResponseBody(), Problem.class);
      same("Q0506", problem.getCode());
    }
    System.out.println("the generated Java client reads every kind of output of a node");
  }

  static void checkOutputs(List<Output> outputs, String revision) {
    same(false, outputs.get(0).getDone().getExisted());
    same("1", outputs.get(2).getValue().getString());
    same(revision, outputs.get(2).getRevision());
    same("ff", outputs.get(3).getValue().getBytesOneOf().getHex());
    same(null, outputs.get(4).getValue());
    same(0L, outputs.get(5).getAppended().getIndex());
    same("me", outputs.get(6).getLease().getAbout().getString());
    same(null, outputs.get(7).getLease());
  }

  static void same(Object expected, Object found) {
    if (!Objects.equals(expected, found)) throw new AssertionError("expected " + expected + ", but found " + found);
  }
}
