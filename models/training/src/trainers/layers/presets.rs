//! Network files of the named networks. `docs/internals/figures.md` has their measured accuracy.

use crate::trainers::Network;

/// Returns the network file of a named network. `dropout` replaces the rate after pooling.
pub fn network_text(network: Network, has_other_columns: bool, dropout: Option<f32>) -> String {
    let layers = match network {
        Network::Lstm | Network::Gru => &format!(
            "embedding width=96 dropout=0.1\n\
             norm\n\
             dropout rate=0.3\n\
             recurrent cell={} width=64\n\
             pooling kind=attention\n",
            network.as_str()
        ),
        Network::Transformer => {
            "embedding width=96 positions=true dropout=0.1\n\
             dropout rate=0.4\n\
             attention heads=4 feedforward=192 dropout=0.1\n\
             norm\n\
             pooling kind=max\n"
        }
        _ => {
            "embedding width=96 dropout=0.1\n\
             dropout rate=0.2\n\
             convolution filters=128 windows=1,2,3\n\
             pooling kind=max\n"
        }
    };
    // Without a hidden layer, the other columns could not interact with each other or the text.
    let joint = if has_other_columns { "dense width=128\n" } else { "" };
    let rate = dropout.unwrap_or(if network == Network::Transformer { 0.1 } else { 0.3 });
    format!("{layers}{joint}dropout rate={rate}\n")
}
