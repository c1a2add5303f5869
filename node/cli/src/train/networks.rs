//! Arguments of `train` for the networks of layers and for distillation.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use verdict_engines::{NetworkFile, VocabularyKind};
use verdict_training::{LayerOptions, Teacher, TrainOptions};

use super::score::read_folder;
use crate::{Failure, data};

const NETWORK_FILE_HELP: &str = "File with the layers of `--network layers`, one on each line.

Example, with every layer and setting:
  embedding width=64 positions=true dropout=0.1
  convolution filters=32 windows=2,3 activation=relu  # or tanh, none
  recurrent cell=gru width=32 bidirectional=true      # or lstm
  attention heads=4 feedforward=128 dropout=0.1
  norm
  pooling kind=max                                    # or mean, attention
  dense width=64 activation=relu
  dropout rate=0.3

Other columns join after `pooling`. Training adds the layer for the labels.";

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Vocabulary {
    Words,
    Wordpiece,
    Bpe,
}

/// Arguments of the networks of layers and of distillation.
#[derive(Debug, Args)]
#[command(next_help_heading = "Networks cnn, lstm, gru, transformer and layers")]
pub struct NetworkArgs {
    /// File with the layers of `--network layers`; --help shows an example.
    #[arg(long, value_name = "FILE", long_help = NETWORK_FILE_HELP)]
    network_file: Option<PathBuf>,
    /// Kind of the tokens, which are learned from the training rows; default: wordpiece.
    #[arg(long, value_name = "KIND")]
    vocabulary: Option<Vocabulary>,
    /// Maximum number of distinct tokens; default: 8000.
    #[arg(long, value_name = "N")]
    vocabulary_size: Option<usize>,
    /// Number of tokens that the network reads of a row, at most 1024; default: 128.
    #[arg(long, value_name = "N")]
    tokens: Option<usize>,
    /// Folder of a model whose probabilities the network learns, as in `--network cnn --teacher
    /// ./large`.
    #[arg(long, value_name = "DIR", help_heading = "Distillation")]
    teacher: Option<PathBuf>,
    /// Share of the teacher in a row's target; the label has the rest. Default: 0.7.
    #[arg(long, value_name = "SHARE", requires = "teacher", help_heading = "Distillation")]
    teacher_weight: Option<f32>,
    /// Temperature that softens the teacher's probabilities; default: 2.
    #[arg(long, value_name = "T", requires = "teacher", help_heading = "Distillation")]
    teacher_temperature: Option<f32>,
    /// Number of altered copies of each row that the teacher also scores; default: 2.
    #[arg(long, value_name = "N", requires = "teacher", help_heading = "Distillation")]
    teacher_copies: Option<usize>,
}

impl NetworkArgs {
    /// Reads the network file and the teacher, and sets the options.
    pub(super) fn apply(&self, options: &mut TrainOptions) -> Result<(), Failure> {
        options.layers = LayerOptions {
            file: self.network_file.as_deref().map(read_network_file).transpose()?,
            vocabulary: self.vocabulary.map(|kind| match kind {
                Vocabulary::Words => VocabularyKind::Words,
                Vocabulary::Wordpiece => VocabularyKind::WordPiece,
                Vocabulary::Bpe => VocabularyKind::Bpe,
            }),
            vocabulary_size: self.vocabulary_size,
            tokens_max: self.tokens,
        };
        let Some(folder) = &self.teacher else { return Ok(()) };
        let mut teacher = Teacher::from_files(&read_folder(folder)?).map_err(|error| {
            Failure::new(format!("{} --teacher {}: {error}", error.code(), folder.display()))
        })?;
        teacher.weight = self.teacher_weight.unwrap_or(teacher.weight);
        teacher.temperature = self.teacher_temperature.unwrap_or(teacher.temperature);
        teacher.copies = self.teacher_copies.unwrap_or(teacher.copies);
        options.teacher = Some(teacher);
        Ok(())
    }
}

fn read_network_file(path: &Path) -> Result<NetworkFile, Failure> {
    let mut bytes = Vec::new();
    // One byte above the limit is enough for the parser to refuse the file.
    std::fs::File::open(path)
        .and_then(|file| file.take(NetworkFile::BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| Failure::new(data::unreadable(path, &error)))?;
    NetworkFile::parse(&path.display().to_string(), &bytes).map_err(Failure::Faults)
}
