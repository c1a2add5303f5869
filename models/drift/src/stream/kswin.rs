//! Kolmogorov-Smirnov windowing: the newest values against a random sample of older ones.

use std::collections::VecDeque;

use crate::Distribution;
use crate::measures::KsDistance;

const WINDOW: usize = 100;
const SAMPLE: usize = 30;
const DISTANCE_MIN: f64 = 0.1;
/// The size of the generator's state.
const WORDS: usize = 624;

#[derive(Debug, Clone)]
pub struct Kswin {
    window: VecDeque<f64>,
    random: Twister,
}

impl Kswin {
    pub fn new(seed: u32) -> Self {
        Self { window: VecDeque::new(), random: Twister::new(seed) }
    }

    pub fn update(&mut self, value: f64, alpha: f64) -> bool {
        self.window.push_back(value);
        if self.window.len() < WINDOW {
            return false;
        }
        let mut older = Vec::from(self.window.clone());
        self.window.pop_front();
        let newest = older.split_off(WINDOW - SAMPLE);
        let drawn =
            (0..SAMPLE).map(|_| older.swap_remove(self.random.below(older.len()))).collect();
        let samples = Distribution::of_values(drawn).zip(Distribution::of_values(newest));
        let distance = samples.map(|(drawn, newest)| KsDistance::new(&drawn, &newest));
        distance.is_some_and(|it| it.statistic > DISTANCE_MIN && it.exact_p_value() <= alpha)
    }
}

/// The generator MT19937 (Matsumoto and Nishimura 1998), seeded as in Python. With it, an analyst
/// can reproduce each detection in river.
#[derive(Debug, Clone)]
struct Twister {
    words: Vec<u32>,
    position: usize,
}

impl Twister {
    fn new(seed: u32) -> Self {
        let spread = |word: u32, factor: u32| (word ^ (word >> 30)).wrapping_mul(factor);
        let mut words = vec![19_650_218; WORDS];
        for at in 1..WORDS {
            words[at] = spread(words[at - 1], 1_812_433_253).wrapping_add(at as u32);
        }
        let mut last = words[0];
        for (step, at) in (1..WORDS).cycle().take(2 * WORDS - 1).enumerate() {
            last = if step < WORDS {
                (words[at] ^ spread(last, 1_664_525)).wrapping_add(seed)
            } else {
                (words[at] ^ spread(last, 1_566_083_941)).wrapping_sub(at as u32)
            };
            words[at] = last;
        }
        words[0] = 1 << 31;
        Self { words, position: 0 }
    }

    fn next_word(&mut self) -> u32 {
        let ahead = |offset: usize| self.words[(self.position + offset) % WORDS];
        let joined = (ahead(0) & 0x8000_0000) | (ahead(1) & 0x7fff_ffff);
        let mut word = ahead(397) ^ (joined >> 1) ^ ((joined & 1) * 0x9908_b0df);
        self.words[self.position] = word;
        self.position = (self.position + 1) % WORDS;
        word ^= word >> 11;
        word ^= (word << 7) & 0x9d2c_5680;
        word ^= (word << 15) & 0xefc6_0000;
        word ^ (word >> 18)
    }

    /// Draws by rejection. Each attempt succeeds with a probability of at least one half.
    fn below(&mut self, bound: usize) -> usize {
        let mut draws =
            (0..128).map(|_| (self.next_word() >> (bound as u32).leading_zeros()) as usize);
        draws.find(|draw| *draw < bound).unwrap_or(0)
    }
}
