//! Checkpoints of a run. They hold all that the next step depends on, so a resumed run gives the
//! same bits as an uninterrupted one.

use burn::module::Module;
use burn::tensor::Bytes;
use verdict_engines::network::{Head, NetworkWeights};

use super::{RunState, new_optimiser};
use crate::trainers::state::{StateReader, StateWriter};
use crate::trainers::{Store, TrainHost};

impl RunState<'_> {
    /// Saves the state. A finished run saves only its result.
    pub(super) fn save(&self, host: &mut dyn TrainHost) {
        let mut writer = StateWriter::default();
        writer.json(&(&self.position, self.dropout.position(), self.best.is_some()));
        if let Some(best) = &self.best {
            write_weights(&mut writer, best);
        }
        if !self.position.is_finished {
            let Ok(optimiser) = self.optimiser.into_bytes() else {
                return host.note("the optimiser's state cannot be saved for --resume".to_owned());
            };
            writer.bytes(&optimiser);
            let mut head = self.template.clone();
            self.head.clone().valid().store(&mut head);
            write_weights(&mut writer, &head);
            self.table.write(&mut writer);
        }
        host.save(Store::Checkpoint, self.options.checkpoint_key(), &writer.0);
    }

    /// Returns the state of a checkpoint, or `None` if it does not fit this run.
    pub(super) fn restore(mut self, bytes: &[u8]) -> Option<Self> {
        let mut reader = StateReader(bytes);
        let (position, dropout, has_best) = reader.json()?;
        self.position = position;
        self.dropout.seek(dropout);
        if has_best {
            self.best = Some(read_weights(&mut reader, self.weights())?);
        }
        if !self.position.is_finished {
            let optimiser = Bytes::from_bytes_vec(reader.bytes()?.to_vec());
            self.optimiser = new_optimiser(&self.options.recipe).from_bytes(optimiser).ok()?;
            let head = read_weights(&mut reader, self.template.clone())?;
            self.head = Head::from_weights(&head, &self.device).with_stable_ids();
            self.table.read(&mut reader, self.options.space)?;
        }
        Some(self)
    }
}

fn write_weights(writer: &mut StateWriter, weights: &NetworkWeights) {
    writer.floats(&weights.table);
    writer.floats(&weights.bias);
    for layer in &weights.layers {
        writer.floats(&layer.weight);
        writer.floats(&layer.bias);
    }
}

fn read_weights(
    reader: &mut StateReader<'_>,
    mut weights: NetworkWeights,
) -> Option<NetworkWeights> {
    reader.floats(&mut weights.table)?;
    reader.floats(&mut weights.bias)?;
    for layer in &mut weights.layers {
        reader.floats(&mut layer.weight)?;
        reader.floats(&mut layer.bias)?;
    }
    Some(weights)
}
