// Does what main.go does: dotnet run Appends.cs COUNT URL...

#:property PublishAot=false
using System.Net;
using System.Net.Http.Json;
using System.Text.Json.Nodes;

var proxies = args[1..];
using var client = new HttpClient();
var workers = new ParallelOptions { MaxDegreeOfParallelism = 25 };

await Parallel.ForAsync(0, int.Parse(args[0]), workers, async (number, cancel) =>
{
    var turn = number;
    var operations = new[] { new { op = "append", topic = "log", entry = $"entry {number}" } };
    for (var attempt = 0; attempt < 10; attempt++)
    {
        var validFor = attempt == 0 && number % 10 == 0 ? 1_000 : 60_000;
        var (_, signed) = await Post("sign", new { operations, valid_for_ms = validFor });
        var (status, _) = await Post("submit", signed);
        // Only a 409 permits signing again.
        if (status == HttpStatusCode.OK)
            return;
    }
    throw new InvalidOperationException($"entry {number} never commits");

    // Repeats a request until the status is 200 or 409.
    async Task<(HttpStatusCode, JsonNode)> Post(string route, object body)
    {
        Exception? last = null;
        for (var attempt = 0; attempt < 1000; attempt++)
        {
            try
            {
                var url = $"{proxies[turn++ % proxies.Length]}/verified/v1/{route}";
                using var response = await client.PostAsJsonAsync(url, body, cancel);
                var answer = await response.Content.ReadAsStringAsync(cancel);
                if (response.StatusCode is HttpStatusCode.OK or HttpStatusCode.Conflict)
                    return (response.StatusCode, JsonNode.Parse(answer)!);
                if (response.StatusCode != HttpStatusCode.ServiceUnavailable)
                    throw new InvalidOperationException(answer);
            }
            catch (Exception e) when (e is HttpRequestException or TaskCanceledException)
            {
                last = e;
            }
            await Task.Delay(50, cancel);
        }
        throw new TimeoutException($"{route}: no answer", last);
    }
});
