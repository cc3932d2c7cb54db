//! Evaluates the PromQL expressions of `deploy/prometheus/alerts.yml` on scraped metrics. Supports
//! only the functions that these alerts use.

use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;
type Vector = Vec<(Labels, f64)>;

/// The metrics collected in one scrape. `at` is the time of the scrape, in seconds. Each sample
/// carries a metric name and labels.
pub(crate) struct Scrape {
    pub(crate) at: f64,
    pub(crate) samples: Vec<(String, Labels, f64)>,
}

impl Scrape {
    /// Adds the metrics of one target. Like Prometheus, also adds the target's labels and the
    /// metric `up`. `text` is what the target sent, if it answered.
    pub(crate) fn add(&mut self, instance: &str, text: Option<&str>) {
        let target = [("job", "quorate"), ("instance", instance)];
        let target = target.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let up = f64::from(u8::from(text.is_some()));
        self.samples.push(("up".to_owned(), target.clone().into(), up));
        for line in text.unwrap_or_default().lines().filter(|line| !line.starts_with('#')) {
            let (series, value) = line.rsplit_once(' ').unwrap();
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            let mut labels = labels_of(labels.trim_end_matches('}'));
            labels.extend(target.clone());
            self.samples.push((name.to_owned(), labels, value.parse().unwrap()));
        }
    }
}

/// Parses labels of the form `a="b",c="d"`.
fn labels_of(text: &str) -> Labels {
    let pairs = text.split("\",").filter_map(|pair| pair.trim_end_matches('"').split_once("=\""));
    pairs.map(|(name, value)| (name.trim().to_owned(), value.to_owned())).collect()
}

#[derive(Clone, Debug)]
enum Value {
    Scalar(f64),
    Vector(Vector),
    /// A range vector: each series with its samples from a time range.
    Range(Vec<(Labels, Vec<(f64, f64)>)>),
}

impl Value {
    fn vector(self) -> Vector {
        match self {
            Self::Vector(vector) => vector,
            other => panic!("{other:?} is not a vector"),
        }
    }

    fn scalar(self) -> f64 {
        match self {
            Self::Scalar(value) => value,
            other => panic!("{other:?} is not a number"),
        }
    }
}

/// The series for which `expression` is true at the last scrape. An alert fires if there is at
/// least one such series.
pub(crate) fn evaluate(expression: &str, scrapes: &[Scrape]) -> Vector {
    let mut parser = Parser { rest: expression, scrapes };
    let value = parser.either();
    assert!(parser.rest.is_empty(), "{expression}: cannot read {}", parser.rest);
    value.vector()
}

/// Evaluates an expression while parsing it.
struct Parser<'t> {
    rest: &'t str,
    scrapes: &'t [Scrape],
}

/// Which series of two vectors belong together.
struct Matching {
    /// The labels that must be equal; `None` for all.
    on: Option<Vec<String>>,
    /// The labels that the result takes from the right side.
    copied: Vec<String>,
}

impl Matching {
    fn partner<'v>(&self, labels: &Labels, others: &'v Vector) -> Option<&'v (Labels, f64)> {
        others.iter().find(|(other, _)| match &self.on {
            Some(names) => names.iter().all(|name| labels.get(name) == other.get(name)),
            None => other == labels,
        })
    }
}

const OPERATORS: [&str; 6] = ["==", "!=", "<", ">", "+", "-"];

impl<'t> Parser<'t> {
    fn takes(&mut self, text: &str) -> bool {
        let rest = self.rest.trim_start().strip_prefix(text);
        if let Some(rest) = rest {
            self.rest = rest.trim_start();
        }
        rest.is_some()
    }

    fn needs(&mut self, text: &str) {
        assert!(self.takes(text), "{text} is missing before {}", self.rest);
    }

    /// Reads up to one of the characters in `ends`.
    fn word(&mut self, ends: &[char]) -> &'t str {
        let (word, rest) = self.rest.split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
        self.rest = rest;
        word.trim()
    }

    /// Reads label names up to a closing parenthesis, if the text goes on with `opening`.
    fn names(&mut self, opening: &str) -> Option<Vec<String>> {
        self.takes(opening).then(|| {
            let names = self.word(&[')']).split(',').map(|name| name.trim().to_owned()).collect();
            self.needs(")");
            names
        })
    }

    fn matching(&mut self) -> Matching {
        Matching { on: self.names("on ("), copied: self.names("group_left (").unwrap_or_default() }
    }

    fn either(&mut self) -> Value {
        let mut left = self.both();
        while self.takes("or ") {
            let (matching, mut right, mut all) = (self.matching(), self.both().vector(), left.vector());
            right.retain(|(labels, _)| matching.partner(labels, &all).is_none());
            all.extend(right);
            left = Value::Vector(all);
        }
        left
    }

    fn both(&mut self) -> Value {
        let mut left = self.compared();
        while self.takes("and ") {
            let (matching, right) = (self.matching(), self.compared().vector());
            let is_in = |labels: &Labels| matching.partner(labels, &right).is_some();
            left = Value::Vector(left.vector().into_iter().filter(|(labels, _)| is_in(labels)).collect());
        }
        left
    }

    fn compared(&mut self) -> Value {
        let left = self.sum();
        let operator = OPERATORS[..4].iter().find(|operator| self.takes(operator));
        match operator {
            Some(operator) => combine(left, operator, &self.matching(), self.sum()),
            None => left,
        }
    }

    fn sum(&mut self) -> Value {
        let mut left = self.product();
        while let Some(operator) = OPERATORS[4..].iter().find(|operator| self.takes(operator)) {
            left = combine(left, operator, &self.matching(), self.product());
        }
        left
    }

    fn product(&mut self) -> Value {
        let mut left = self.single();
        while self.takes("*") {
            left = combine(left, "*", &self.matching(), self.single());
        }
        left
    }

    fn single(&mut self) -> Value {
        if self.takes("(") {
            let value = self.either();
            self.needs(")");
            return value;
        }
        let word = self.word(&[' ', '(', ')', '{', '[', ',']);
        if let Ok(number) = word.parse() {
            return Value::Scalar(number);
        }
        let by = self.names("by (");
        if !self.takes("(") {
            return self.selected(word);
        }
        let mut arguments = vec![self.both()];
        while self.takes(",") {
            arguments.push(self.both());
        }
        self.needs(")");
        self.called(word, &by.unwrap_or_default(), arguments)
    }

    /// Returns the samples of the metric `name` from the last scrape. If the query gives a range
    /// such as `[5m]`, returns the samples from that period, up to the last scrape.
    fn selected(&mut self, name: &str) -> Value {
        let wanted = if self.takes("{") { labels_of(self.word(&['}'])) } else { Labels::new() };
        if !wanted.is_empty() {
            self.needs("}");
        }
        let is_wanted = |labels: &Labels| wanted.iter().all(|(name, value)| labels.get(name) == Some(value));
        let at = |scrape: &Scrape| -> Vector {
            let samples =
                scrape.samples.iter().filter(|(other, labels, _)| other == name && is_wanted(labels));
            samples.map(|(_, labels, value)| (labels.clone(), *value)).collect()
        };
        let last = self.scrapes.last().expect("a scrape");
        if !self.takes("[") {
            return Value::Vector(at(last));
        }
        let range = humantime::parse_duration(self.word(&[']'])).unwrap().as_secs_f64();
        self.needs("]");
        let mut series: BTreeMap<Labels, Vec<(f64, f64)>> = BTreeMap::new();
        for scrape in self.scrapes.iter().filter(|scrape| scrape.at > last.at - range) {
            for (labels, value) in at(scrape) {
                series.entry(labels).or_default().push((scrape.at, value));
            }
        }
        Value::Range(series.into_iter().collect())
    }

    fn called(&self, function: &str, by: &[String], mut arguments: Vec<Value>) -> Value {
        let last = arguments.pop().unwrap();
        let each = |of: fn(&[(f64, f64)]) -> f64| {
            let Value::Range(series) = last.clone() else { panic!("{function} needs a range") };
            let long = series.into_iter().filter(|(_, samples)| samples.len() > 1);
            Value::Vector(long.map(|(labels, samples)| (labels, of(&samples))).collect())
        };
        match function {
            "absent" if last.clone().vector().is_empty() => Value::Vector(vec![(Labels::new(), 1.0)]),
            "absent" => Value::Vector(Vec::new()),
            "scalar" => match last.vector().as_slice() {
                [(_, value)] => Value::Scalar(*value),
                _ => Value::Scalar(f64::NAN),
            },
            "abs" => Value::Vector(
                last.vector().into_iter().map(|(labels, value)| (labels, value.abs())).collect(),
            ),
            "timestamp" => {
                let at = self.scrapes.last().unwrap().at;
                Value::Vector(last.vector().into_iter().map(|(labels, _)| (labels, at)).collect())
            }
            "delta" => each(|samples| samples[samples.len() - 1].1 - samples[0].1),
            "increase" => each(increase),
            "rate" => each(|samples| increase(samples) / (samples[samples.len() - 1].0 - samples[0].0)),
            "changes" => each(|samples| {
                let count = samples.windows(2).filter(|pair| pair[0].1 != pair[1].1).count();
                f64::from(u32::try_from(count).unwrap())
            }),
            "max_over_time" => {
                let Value::Range(series) = last else { panic!("{function} needs a range") };
                let most =
                    |samples: Vec<(f64, f64)>| samples.iter().map(|sample| sample.1).fold(f64::MIN, f64::max);
                Value::Vector(series.into_iter().map(|(labels, samples)| (labels, most(samples))).collect())
            }
            "predict_linear" => {
                let (ahead, range) = (last.scalar(), arguments.pop().unwrap());
                let Value::Range(series) = range else { panic!("{function} needs a range") };
                let long = series.into_iter().filter(|(_, samples)| samples.len() > 1);
                Value::Vector(long.map(|(labels, samples)| (labels, predicted(&samples, ahead))).collect())
            }
            "max" | "min" | "sum" | "count" | "quantile" | "histogram_quantile" => {
                let quantile = arguments.pop().map_or(0.0, Value::scalar);
                grouped(function, quantile, by, last.vector())
            }
            _ => panic!("this evaluator does not support {function}"),
        }
    }
}

/// The growth of a counter. A counter resets to zero when its process restarts.
fn increase(samples: &[(f64, f64)]) -> f64 {
    samples.windows(2).map(|pair| if pair[1].1 < pair[0].1 { pair[1].1 } else { pair[1].1 - pair[0].1 }).sum()
}

/// Predicts the value `ahead` seconds after the last sample, by extrapolating linearly from the
/// first and last samples.
fn predicted(samples: &[(f64, f64)], ahead: f64) -> f64 {
    let ((start, first), (end, last)) = (samples[0], samples[samples.len() - 1]);
    last + (last - first) / (end - start) * ahead
}

fn grouped(function: &str, quantile: f64, by: &[String], vector: Vector) -> Value {
    let mut groups: BTreeMap<Labels, Vector> = BTreeMap::new();
    for (labels, value) in vector {
        let mut group = labels.clone();
        match function {
            "histogram_quantile" => drop(group.remove("le")),
            _ => group.retain(|name, _| by.contains(name)),
        }
        groups.entry(group).or_default().push((labels, value));
    }
    let of_group = |samples: Vector| {
        if function == "histogram_quantile" {
            return quantile_of_buckets(quantile, &samples);
        }
        let mut values: Vec<f64> = samples.into_iter().map(|(_, value)| value).collect();
        values.sort_by(f64::total_cmp);
        match function {
            "max" => values[values.len() - 1],
            "min" => values[0],
            "sum" => values.iter().sum(),
            "count" => f64::from(u32::try_from(values.len()).unwrap()),
            // The only quantile that the alerts use is the median. For an even number of values,
            // the lower of the two middle values is close enough.
            _ => values[(values.len() - 1) / 2],
        }
    };
    Value::Vector(groups.into_iter().map(|(labels, samples)| (labels, of_group(samples))).collect())
}

/// The upper bound of the bucket that contains the quantile.
fn quantile_of_buckets(quantile: f64, buckets: &[(Labels, f64)]) -> f64 {
    let bound = |labels: &Labels| labels["le"].parse::<f64>().unwrap();
    let all = buckets.iter().map(|(_, count)| *count).fold(0.0, f64::max);
    let reached = buckets.iter().filter(|(_, count)| all > 0.0 && *count >= all * quantile);
    reached.map(|(labels, _)| bound(labels)).min_by(f64::total_cmp).unwrap_or(f64::NAN)
}

/// Applies `operator`. A comparison keeps those samples of `left` that satisfy it.
fn combine(left: Value, operator: &str, matching: &Matching, right: Value) -> Value {
    let of = |a: f64, b: f64| match operator {
        "+" => Some(a + b),
        "-" => Some(a - b),
        "*" => Some(a * b),
        "==" => (a == b).then_some(a),
        "!=" => (a != b).then_some(a),
        "<" => (a < b).then_some(a),
        _ => (a > b).then_some(a),
    };
    let samples = left.vector().into_iter().filter_map(|(mut labels, a)| {
        let b = match &right {
            Value::Scalar(value) => *value,
            Value::Vector(others) => {
                let (other, b) = matching.partner(&labels, others)?;
                labels.extend(other.clone().into_iter().filter(|(name, _)| matching.copied.contains(name)));
                *b
            }
            Value::Range(_) => panic!("a range cannot be compared"),
        };
        Some((labels, of(a, b)?))
    });
    Value::Vector(samples.collect())
}

#[test]
fn expressions_are_evaluated_like_by_prometheus() {
    let scrape = |at: f64, blocks: u32, wrong: u32| {
        let mut scrape = Scrape { at, samples: Vec::new() };
        for (instance, ahead) in [("a", 0), ("b", 0), ("c", wrong)] {
            let text = format!(
                "# TYPE x counter\nx_total {blocks}\nclock {}\np{{peer=\"a\",k=\"v\"}} 1\n",
                100 + ahead
            );
            scrape.add(instance, Some(&text));
        }
        scrape.add("d", None);
        scrape
    };
    let scrapes = [scrape(0.0, 7, 0), scrape(5.0, 9, 0), scrape(10.0, 9, 3)];
    let instances = |expression: &str| -> String {
        let found = evaluate(expression, &scrapes);
        found.iter().map(|(labels, _)| labels.get("instance").map_or("-", String::as_str)).collect()
    };
    for (expression, expected) in [
        ("up{job=\"quorate\"} == 0", "d"),
        ("absent(x_total)", ""),
        ("absent(y)", "-"),
        ("max(increase(x_total[30s])) == 2", "-"),
        ("increase(x_total[6s]) == 0", "abc"),
        ("max(x_total) > 8 and max(delta(clock[1m])) == 0", ""),
        ("sum by (peer) (p{k=\"v\"}) == 3", "-"),
        ("max(changes(x_total[15m])) > 0", "-"),
        ("predict_linear(x_total[6h], 600) > 100", "abc"),
        ("abs(clock - timestamp(clock) - scalar(quantile(0.5, clock - timestamp(clock)))) > 0.5", "c"),
    ] {
        assert_eq!(instances(expression), expected, "{expression}");
    }
}
