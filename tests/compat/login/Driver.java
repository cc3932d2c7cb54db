import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import java.util.concurrent.TimeUnit;

/** Usage: Driver USER PASSWORD URLS (put VALUE | follow) */
public class Driver {
  static ByteSequence bytes(String text) {
    return ByteSequence.from(text, UTF_8);
  }

  public static void main(String[] args) throws Exception {
    var client =
        Client.builder().user(bytes(args[0])).password(bytes(args[1])).endpoints(args[2].split(",")).build();
    try {
      if (args[3].equals("put")) {
        client.getKVClient().put(bytes("question"), bytes(args[4])).get(60, TimeUnit.SECONDS);
        System.out.println("OK");
        System.exit(0);
      }
      follow(client);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
  }

  /** Holds the key `alive` under a lease, prints each value of `question`, and copies it to `answer`. */
  static void follow(Client client) throws Exception {
    var keys = client.getKVClient();
    long lease = client.getLeaseClient().grant(20).get().getID();
    client.getLeaseClient().keepAlive(lease, Observers.observer(renewal -> {}));
    var written = keys.put(bytes("alive"), bytes("yes"), PutOption.builder().withLeaseId(lease).build()).get();
    var questions = new java.util.concurrent.LinkedBlockingQueue<ByteSequence>();
    var from = WatchOption.builder().withRevision(written.getHeader().getRevision()).build();
    client.getWatchClient().watch(bytes("question"), from,
        response -> response.getEvents().forEach(event -> questions.add(event.getKeyValue().getValue())),
        Throwable::printStackTrace);
    System.out.println("following");
    while (true) {
      var question = questions.take();
      // jetcd does not repeat a write that has reached a dying server.
      for (int attempt = 1; ; attempt++) {
        try {
          keys.put(bytes("answer"), question).get(20, TimeUnit.SECONDS);
          break;
        } catch (Exception error) {
          if (attempt == 3) {
            throw error;
          }
        }
      }
      System.out.println(question.toString(UTF_8));
    }
  }
}
