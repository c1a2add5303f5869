//! Parser of network files.
//!
//! A line is the name of a layer followed by `key=value` settings. `#` begins a comment.

use std::ops::RangeInclusive;

use verdict_config::{Code, Fault, Faults};

/// Maximum number of layers.
const LAYERS_MAX: usize = 64;
/// Maximum number of settings on a line, and of windows of a convolution.
const LIST_MAX: usize = 8;
/// Range of the widths of layers.
const WIDTHS: RangeInclusive<usize> = 1..=4_096;

/// Function that is applied to each output of a layer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activation {
    Relu,
    Tanh,
    None,
}

/// Cell of a recurrent layer, with the equations and the order of gates of PyTorch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cell {
    /// Hochreiter and Schmidhuber 1997: input, forget, candidate, output.
    Lstm,
    /// Cho and others 2014: reset, update, candidate.
    Gru,
}

/// Reduction of the vectors of all tokens to one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pooling {
    Mean,
    Max,
    /// Mean with the weights `softmax(v · tanh(W x + b))` (Yang and others 2016).
    Attention,
}

/// A layer with its settings.
#[derive(Debug, Clone, PartialEq)]
pub enum Layer {
    /// Vectors of tokens. Training replaces a share `dropout` of them by the unknown token.
    Embedding {
        width: usize,
        positions: bool,
        dropout: f32,
    },
    /// `filters` outputs for each window, side by side (Kim 2014). Zeros pad both ends.
    Convolution {
        filters: usize,
        windows: Vec<usize>,
        activation: Activation,
    },
    /// `width` outputs for each direction.
    Recurrent {
        cell: Cell,
        width: usize,
        directions: usize,
    },
    /// Transformer block with the norms first (Xiong and others 2020).
    Attention {
        heads: usize,
        feedforward: usize,
        dropout: f32,
    },
    Dense {
        width: usize,
        activation: Activation,
    },
    /// Layer normalisation (Ba, Kiros and Hinton 2016).
    Norm,
    Dropout {
        rate: f32,
    },
    Pooling(Pooling),
}

impl Layer {
    /// Returns the name in network files.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Embedding { .. } => "embedding",
            Self::Convolution { .. } => "convolution",
            Self::Recurrent { .. } => "recurrent",
            Self::Attention { .. } => "attention",
            Self::Dense { .. } => "dense",
            Self::Norm => "norm",
            Self::Dropout { .. } => "dropout",
            Self::Pooling(_) => "pooling",
        }
    }
}

/// A parsed network file.
#[derive(Debug, Clone, PartialEq)]
pub struct NetworkFile {
    name: String,
    pub text: String,
    /// The layers, at least one, each with its line.
    pub(crate) layers: Vec<(u32, Layer)>,
}

impl NetworkFile {
    /// Maximum size of a network file in bytes.
    pub const BYTES_MAX: usize = 64 << 10;

    /// Parses a network file. Faults name it `name`. [`NetworkFile::count_weights`] checks the
    /// shapes, which depend on the data.
    ///
    /// # Errors
    /// Every unknown layer or setting and every value out of its range, with line and column.
    pub fn parse(name: &str, bytes: &[u8]) -> Result<Self, Faults> {
        let mut file = Self { name: name.to_owned(), text: String::new(), layers: Vec::new() };
        if bytes.len() > Self::BYTES_MAX {
            let detail = format!("a network file has at most {} bytes", Self::BYTES_MAX);
            return Err(vec![file.fault(1, 1, detail)]);
        }
        let text = std::str::from_utf8(bytes).map_err(|error| {
            let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
            vec![file.fault(line as u32, 1, "this line is not UTF-8: save the file as UTF-8")]
        })?;
        let mut faults = Faults::new();
        let lines = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(split_words));
        for (index, (line, words)) in lines.filter(|(_, words)| !words.is_empty()).enumerate() {
            if index == LAYERS_MAX {
                let detail = format!("a network has at most {LAYERS_MAX} layers: remove some");
                faults.push(file.fault(line, 1, detail));
                break;
            }
            match read_layer(words[0], &words[1..]) {
                Ok(layer) => file.layers.push((line, layer)),
                Err(found) => faults.extend(
                    found.into_iter().map(|(column, detail)| file.fault(line, column, detail)),
                ),
            }
        }
        if file.layers.is_empty() && faults.is_empty() {
            faults.push(file.fault(1, 1, "the file has no layer: begin with `embedding width=64`"));
        }
        file.text = text.to_owned();
        if faults.is_empty() { Ok(file) } else { Err(faults) }
    }

    pub(crate) fn fault(&self, line: u32, column: u32, detail: impl Into<String>) -> Fault {
        Fault::new(Code::TrainingData, "", detail).at(&self.name, line, column)
    }
}

/// A word with its column, from 1.
type Word<'a> = (u32, &'a str);

fn split_words(line: &str) -> Vec<Word<'_>> {
    let mut column = 1;
    let mut words = Vec::new();
    for word in line.split('#').next().unwrap_or_default().split(char::is_whitespace) {
        if !word.is_empty() {
            words.push((column, word));
        }
        column += word.chars().count() as u32 + 1;
    }
    words
}

/// Returns the beginning of a word without control characters, for a message.
fn quote(word: &str) -> String {
    word.chars().take(40).filter(|character| !character.is_control()).collect()
}

/// Reads a line. Faults are a column and a message.
fn read_layer(name: Word<'_>, words: &[Word<'_>]) -> Result<Layer, Vec<(u32, String)>> {
    let mut settings =
        Settings { name, unread: words.to_vec(), keys: Vec::new(), faults: Vec::new() };
    let layer = match name.1 {
        "embedding" => Layer::Embedding {
            width: settings.count("width", WIDTHS, None),
            positions: settings.choice("positions", &[("false", false), ("true", true)]),
            dropout: settings.share("dropout", Some(0.0)),
        },
        "convolution" => Layer::Convolution {
            filters: settings.count("filters", WIDTHS, None),
            windows: settings.windows(),
            activation: settings.activation(),
        },
        "recurrent" => Layer::Recurrent {
            cell: settings.choice("cell", &[("lstm", Cell::Lstm), ("gru", Cell::Gru)]),
            width: settings.count("width", WIDTHS, None),
            directions: settings.choice("bidirectional", &[("true", 2), ("false", 1)]),
        },
        "attention" => Layer::Attention {
            heads: settings.count("heads", 1..=64, None),
            feedforward: settings.count("feedforward", 0..=*WIDTHS.end(), Some(0)),
            dropout: settings.share("dropout", Some(0.0)),
        },
        "dense" => Layer::Dense {
            width: settings.count("width", WIDTHS, None),
            activation: settings.activation(),
        },
        "norm" => Layer::Norm,
        "dropout" => Layer::Dropout { rate: settings.share("rate", None) },
        "pooling" => Layer::Pooling(settings.choice(
            "kind",
            &[("mean", Pooling::Mean), ("max", Pooling::Max), ("attention", Pooling::Attention)],
        )),
        other => {
            let detail = format!(
                "`{}` is not a layer: begin the line with embedding, convolution, recurrent, \
                 attention, dense, norm, dropout or pooling",
                quote(other)
            );
            return Err(vec![(name.0, detail)]);
        }
    };
    let faults = settings.finish();
    if faults.is_empty() { Ok(layer) } else { Err(faults) }
}

/// Settings of one line. After a fault a reader returns any value, so that all faults are found.
struct Settings<'a> {
    name: Word<'a>,
    unread: Vec<Word<'a>>,
    /// The keys that the layer has.
    keys: Vec<&'static str>,
    faults: Vec<(u32, String)>,
}

impl Settings<'_> {
    fn read<T>(
        &mut self,
        key: &'static str,
        expected: &str,
        default: Option<T>,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        self.keys.push(key);
        let prefix = format!("{key}=");
        let Some(index) = self.unread.iter().position(|(_, word)| word.starts_with(&prefix)) else {
            if default.is_none() {
                let (column, name) = self.name;
                self.faults.push((column, format!("`{name}` needs `{prefix}` with {expected}")));
            }
            return default;
        };
        let (column, word) = self.unread.remove(index);
        let value = parse(&word[prefix.len()..]);
        if value.is_none() {
            self.faults.push((column, format!("`{}` is not valid: give {expected}", quote(word))));
        }
        value
    }

    fn count(
        &mut self,
        key: &'static str,
        range: RangeInclusive<usize>,
        default: Option<usize>,
    ) -> usize {
        let expected = format!("a whole number from {} to {}", range.start(), range.end());
        let parse = |text: &str| text.parse().ok().filter(|count| range.contains(count));
        self.read(key, &expected, default, parse).unwrap_or(1)
    }

    fn share(&mut self, key: &'static str, default: Option<f32>) -> f32 {
        let parse = |text: &str| text.parse().ok().filter(|share| (0.0..=0.9).contains(share));
        self.read(key, "a number from 0 to 0.9", default, parse).unwrap_or(0.0)
    }

    /// Reads one of some names. The first is the default.
    fn choice<T: Copy>(&mut self, key: &'static str, choices: &[(&str, T)]) -> T {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        let parse = |text: &str| Some(choices.iter().find(|(name, _)| *name == text)?.1);
        let default = choices[0].1;
        self.read(key, &names.join(" or "), Some(default), parse).unwrap_or(default)
    }

    fn activation(&mut self) -> Activation {
        let choices =
            [("relu", Activation::Relu), ("tanh", Activation::Tanh), ("none", Activation::None)];
        self.choice("activation", &choices)
    }

    fn windows(&mut self) -> Vec<usize> {
        let window = |text: &str| text.parse().ok().filter(|window| (1..=15).contains(window));
        let parse = |text: &str| {
            let windows: Option<Vec<usize>> = text.split(',').map(window).collect();
            windows.filter(|windows| windows.len() <= LIST_MAX)
        };
        let expected = format!("up to {LIST_MAX} numbers from 1 to 15, such as 2,3,4");
        self.read("windows", &expected, Some(vec![3]), parse).unwrap_or_default()
    }

    /// Returns the faults, with those of the words that no reader took.
    fn finish(mut self) -> Vec<(u32, String)> {
        let (name, keys) = (self.name.1, self.keys.join(", "));
        for (column, word) in self.unread.into_iter().take(LIST_MAX) {
            let detail = match quote(word).split_once('=') {
                _ if keys.is_empty() => format!("`{name}` has no settings: remove this one"),
                None | Some(("", _)) => "write a setting as `key=value`, without spaces".to_owned(),
                Some((key, _)) if self.keys.contains(&key) => {
                    format!("`{key}` occurs twice: remove one")
                }
                Some((key, _)) => format!("`{name}` has no setting `{key}`; it has {keys}"),
            };
            self.faults.push((column, detail));
        }
        self.faults.sort();
        self.faults
    }
}
