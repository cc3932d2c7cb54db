// Does what main.go does: java Appends.java COUNT URL...

import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;

public class Appends {
  static final int WORKERS = 25;
  static final HttpClient CLIENT = HttpClient.newHttpClient();
  static final String APPEND =
      """
      {"operations":[{"op":"append","topic":"log","entry":"entry %d"}],"valid_for_ms":%d}
      """;

  final List<String> proxies;
  int turn;

  Appends(List<String> proxies, int turn) {
    this.proxies = proxies;
    this.turn = turn;
  }

  public static void main(String[] args) throws Exception {
    var proxies = List.of(args).subList(1, args.length);
    var tasks = new ArrayList<Callable<String>>();
    for (int i = 0; i < Integer.parseInt(args[0]); i++) {
      int number = i;
      tasks.add(() -> new Appends(proxies, number).append(number));
    }
    var pool = Executors.newFixedThreadPool(WORKERS);
    try {
      for (var outcome : pool.invokeAll(tasks)) outcome.get();
    } finally {
      pool.shutdownNow();
    }
  }

  String append(int number) throws InterruptedException {
    for (int attempt = 0; attempt < 10; attempt++) {
      int validFor = attempt == 0 && number % 10 == 0 ? 1_000 : 60_000;
      var outcome = post("submit", post("sign", APPEND.formatted(number, validFor)).body());
      // Only a 409 permits signing again.
      if (outcome.statusCode() == 200) return outcome.body();
    }
    throw new IllegalStateException("entry " + number + " never commits");
  }

  /** Repeats a request until the status is 200 or 409. */
  HttpResponse<String> post(String route, String body) throws InterruptedException {
    IOException last = null;
    for (int attempt = 0; attempt < 1000; attempt++) {
      var request =
          HttpRequest.newBuilder()
              .uri(URI.create(proxies.get(turn++ % proxies.size()) + "/verified/v1/" + route))
              .header("Content-Type", "application/json")
              .timeout(Duration.ofMinutes(1))
              .POST(HttpRequest.BodyPublishers.ofString(body))
              .build();
      try {
        var response = CLIENT.send(request, HttpResponse.BodyHandlers.ofString());
        if (response.statusCode() == 200 || response.statusCode() == 409) return response;
        if (response.statusCode() != 503) throw new IllegalStateException(response.body());
      } catch (IOException e) {
        last = e;
      }
      Thread.sleep(50);
    }
    throw new IllegalStateException(route + ": no answer", last);
  }
}
