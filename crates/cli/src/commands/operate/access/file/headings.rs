//! Understands the headings of a list, and finds the columns of the name and the key with them.

use super::BARRING;
use super::records::Record;
use crate::lookalikes::look;
use crate::names::word;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// What a heading, or a word in it, says about a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Meaning {
    Name,
    /// The column has the names, unless another one is headed [`Meaning::Name`].
    Client,
    Key,
    /// The heading speaks of a key among other things, as "old key" does.
    SomeKey,
    Remark,
    State,
    /// A word that does not change the meaning of a heading.
    Filler,
    Unknown,
}

const WORDS: [(Meaning, &str); 6] = [
    (
        Meaning::Name,
        "name names clientname kundenname bezeichnung nom nombre nome naam namn navn nimi nazwa název \
         név имя название 名称 名前 名字 客户名称 이름",
    ),
    (
        Meaning::Client,
        "client customer organisation organization company kunde kunden firma klient cliente klant kund \
         клиент клиента 客户",
    ),
    (
        Meaning::Key,
        "key keys pubkey publickey schlüssel schluessel clé clef clave llave chave chiave sleutel nyckel \
         nøgle nøkkel avain klucz klíč kulcs ключ 公钥 密钥 鍵 公開鍵 공개키",
    ),
    (
        Meaning::Remark,
        "remark remarks comment comments note notes description bemerkung bemerkungen anmerkung kommentar \
         notiz hinweis remarque remarques commentaire comentario comentarios observaciones nota notas \
         commento opmerking opmerkingen uwagi примечание комментарий 备注 備考 비고",
    ),
    (Meaning::State, "state status active enabled aktiv zustand état statut estado stato статус 状态"),
    (
        Meaning::Filler,
        "public qpk1 ed25519 of the s öffentlicher des publique du de del do pública pubblica publieke publiczny \
         открытый публичный",
    ),
];

/// The values of a column of states that leave no doubt that a client may write.
const ACTIVE: &str = "active enabled ok yes true aktiv ja actif oui activo ativo attivo actief";
/// Headings that ask whether a client may write, so that an empty cell may mean that it may not.
const ASKS: &str = "active enabled aktiv allowed approved access";
/// Further ways to answer such a heading with yes.
const TICKS: &str = "1 x y wahr vrai ✓ ✔ write";
/// The values that answer a heading such as "revoked" with no.
const DENIALS: &str = "no n false 0 - nein falsch non faux";
/// What else people call a client. These words count only if no heading is clearer.
const WRITERS: &str = "supplier vendor partner service application app system device user account lieferant";

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| word.eq_ignore_ascii_case(known))
}

/// Whether `heading` is like "Supplier" or "Service name".
fn names_writer(heading: &str) -> bool {
    match &words(heading)[..] {
        [writer] => is_among(WRITERS, writer),
        [writer, name] => is_among(WRITERS, writer) && name == "name",
        _ => false,
    }
}

/// Whether `value`, in a column with this `heading`, leaves no doubt that the client may write. If it
/// does leave one, returns what to do about it.
fn doubt(heading: &str, meaning: Meaning, value: &str) -> Option<&'static str> {
    let (is_clear, advice) = match &words(heading)[..] {
        [word] if is_among(ASKS, word) => {
            (is_among(ACTIVE, value) || is_among(TICKS, value), "write \"yes\" there")
        }
        [word, ..] if BARRING.contains(&word.as_str()) => {
            (value.is_empty() || is_among(DENIALS, value), "empty that cell")
        }
        _ => (
            meaning != Meaning::State || value.is_empty() || is_among(ACTIVE, value),
            "write \"active\" there",
        ),
    };
    (!is_clear).then_some(advice)
}

/// The words of `text`, without case and accents.
fn words(text: &str) -> Vec<String> {
    let plain: String =
        look(text).chars().filter(|letter| !('\u{300}'..='\u{36f}').contains(letter)).collect();
    let words = plain.split(|letter: char| !letter.is_alphanumeric());
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

fn meaning(heading: &str) -> Meaning {
    static KNOWN: LazyLock<BTreeMap<String, Meaning>> = LazyLock::new(|| {
        let each = |(meaning, text): &(Meaning, &str)| {
            let meaning = *meaning;
            words(text).into_iter().map(move |word| (word, meaning))
        };
        WORDS.iter().flat_map(each).collect()
    });
    let found: Vec<Meaning> =
        words(heading).iter().map(|word| KNOWN.get(word).copied().unwrap_or(Meaning::Unknown)).collect();
    let first = [Meaning::Remark, Meaning::State, Meaning::Name, Meaning::Key, Meaning::Client]
        .into_iter()
        .find(|meaning| found.contains(meaning));
    match (first, found.contains(&Meaning::Unknown)) {
        (Some(meaning @ (Meaning::Remark | Meaning::State)), _) | (Some(meaning), false) => meaning,
        (Some(Meaning::Key), true) => Meaning::SomeKey,
        _ => Meaning::Unknown,
    }
}

/// The row of a list that names its columns.
pub(super) struct Headings {
    pub(super) record: Record,
    meanings: Vec<Meaning>,
}

impl Headings {
    /// Returns `None` if `record` has too few cells to be headings.
    pub(super) fn of(record: Record) -> Option<Self> {
        let meanings = record.cells.iter().map(|heading| meaning(heading)).collect();
        (record.filled().count() > 1).then_some(Self { record, meanings })
    }

    fn columns(&self, meaning: Meaning) -> Vec<usize> {
        (0..self.meanings.len()).filter(|column| self.meanings[*column] == meaning).collect()
    }

    fn is(&self, column: usize, meaning: Meaning) -> bool {
        self.meanings.get(column) == Some(&meaning)
    }

    /// The columns with the first of `meanings` that any column has.
    fn best(&self, meanings: [Meaning; 2]) -> Vec<usize> {
        meanings
            .map(|meaning| self.columns(meaning))
            .into_iter()
            .find(|found| !found.is_empty())
            .unwrap_or_default()
    }

    /// Whether these are surely headings, rather than a title with commas in it.
    pub(super) fn are_certain(&self) -> bool {
        !self.best([Meaning::Name, Meaning::Client]).is_empty()
            && !self.best([Meaning::Key, Meaning::SomeKey]).is_empty()
    }

    fn listed(&self, columns: &[usize]) -> String {
        let shown = |column: &usize| match self.record.cell(*column) {
            "" => (column + 1).to_string(),
            heading => word(heading),
        };
        columns.iter().map(shown).collect::<Vec<_>>().join(" and ")
    }

    /// Returns the columns of the name and the key in `row`.
    pub(super) fn find(&self, row: &Record) -> Result<(usize, usize), String> {
        let keys: Vec<usize> = row.keys().filter(|column| !self.is(*column, Meaning::Remark)).collect();
        let headed = self.best([Meaning::Key, Meaning::SomeKey]);
        if let Some(several) = [&keys, &headed].into_iter().find(|columns| columns.len() > 1) {
            return Err(format!("the columns {} could each hold the key; keep one", self.listed(several)));
        }
        let key = keys.first().copied().filter(|key| !self.record.cell(*key).is_empty());
        // Two columns cannot be mistaken for one another, so their order is free.
        if let Some(key) = key.filter(|_| (self.meanings.len(), row.cells.len()) == (2, 2)) {
            return Ok((1 - key, key));
        }
        let key = key.filter(|key| headed.iter().all(|headed| headed == key)).ok_or(
            "its key is not in the column of the keys; put a name that contains the separator in quotes",
        )?;
        let mut names = self.best([Meaning::Name, Meaning::Client]);
        names.retain(|column| *column != key);
        if names.is_empty() {
            let is_free = |column: &usize| *column != key && self.is(*column, Meaning::Unknown);
            names = self.record.filled().filter(is_free).filter(|column| *column < row.cells.len()).collect();
            if names.iter().any(|column| names_writer(self.record.cell(*column))) {
                names.retain(|column| names_writer(self.record.cell(*column)));
            }
        }
        match names[..] {
            [name] => self.check_width(row, name, key).map(|()| (name, key)),
            [] => Err("no column has the names; give it the heading \"name\"".to_owned()),
            _ => Err(format!(
                "the columns {} could each hold the name; give only one the heading \"name\"",
                self.listed(&names)
            )),
        }
    }

    fn is_state(&self, column: usize) -> bool {
        doubt(self.record.cell(column), self.meanings[column], "?").is_some()
    }

    /// Refuses `row` if a cell too many or too few may have moved its name or its state. The cells
    /// up to the key are in place, since the key is.
    fn check_width(&self, row: &Record, name: usize, key: usize) -> Result<(), String> {
        let (has, width) = (row.width, self.record.width);
        let may_move =
            || (key + 2..self.meanings.len()).any(|column| column == name || self.is_state(column));
        if (has > width && name > key) || (has != width && may_move()) {
            return Err(format!(
                "it has {has} cells, but there are {width} headings; write empty cells too, and put a cell \
                 that contains the separator in quotes"
            ));
        }
        Ok(())
    }

    /// The headings of the filled cells of `row` that are neither `used`, nor a state, nor a remark.
    pub(super) fn unused(&self, row: &Record, used: [usize; 2]) -> Vec<String> {
        let others = row.filled().filter(|column| *column < self.meanings.len() && !used.contains(column));
        let unused = others.filter(|column| !self.is(*column, Meaning::Remark) && !self.is_state(*column));
        unused.map(|column| self.listed(&[column])).collect()
    }

    /// Refuses `row` if a column of states does not say that its client is active. `used` are the
    /// columns of its name and key.
    pub(super) fn check_state(&self, row: &Record, used: [usize; 2]) -> Result<(), String> {
        for column in (0..self.meanings.len()).filter(|column| !used.contains(column)) {
            let value = row.cell(column);
            if let Some(advice) = doubt(self.record.cell(column), self.meanings[column], value) {
                let says =
                    if value.is_empty() { "is empty".to_owned() } else { format!("says {}", word(value)) };
                let column = self.listed(&[column]);
                return Err(format!("its column {column} {says}; {advice} if the client shall write"));
            }
        }
        Ok(())
    }
}

/// Returns the columns of the name and the key in a `row` that has no headings.
pub(super) fn find_by_order(row: &Record) -> Result<(usize, usize), String> {
    let [key] = row.keys().collect::<Vec<_>>()[..] else {
        return Err("several of its columns hold a key; keep one".to_owned());
    };
    let others: Vec<usize> = row.filled().filter(|column| *column != key).collect();
    let is_number = |column: usize| row.cell(column).bytes().all(|byte| byte.is_ascii_digit());
    let columns = row.cells.len();
    match others[..] {
        [] if key == 0 => Err("the name of the client is missing".to_owned()),
        [] => Ok((0, key)),
        _ if row.separator == ';' && row.cell(0).is_empty() => {
            Err("it begins with a semicolon, which may mark a comment".to_owned())
        }
        [name] if name < key || (key, name) == (0, 1) => Ok((name, key)),
        // Remarks may follow NAME,KEY. But a number in front may count the rows.
        [name, next, ..] if name < key && key < next && !is_number(name) => Ok((name, key)),
        _ => Err(format!("it has {columns} columns, and no heading says which of them is the name")),
    }
}
