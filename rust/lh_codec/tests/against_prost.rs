//! Compares the codec with prost, on one message that is derived for both and has every kind of field.
#![allow(clippy::unwrap_used)]

use lh_codec::Codec;
use prost::Message;

macro_rules! sample {
    ($module:ident, $runtime:tt) => {
        mod $module {
            use std::collections::BTreeMap;

            #[derive(Clone, PartialEq, prost::Message)]
            #[prost(prost_path = $runtime)]
            pub struct Sample {
                #[prost(string, tag = "1")]
                pub text: String,
                #[prost(message, optional, boxed, tag = "2")]
                pub inner: Option<Box<Sample>>,
                #[prost(int32, tag = "3")]
                pub small: i32,
                #[prost(message, repeated, tag = "4")]
                pub list: Vec<Sample>,
                #[prost(btree_map = "string, message", tag = "5")]
                pub named: BTreeMap<String, Sample>,
                #[prost(btree_map = "uint32, int64", tag = "6")]
                pub counts: BTreeMap<u32, i64>,
                #[prost(uint64, repeated, tag = "7")]
                pub packed: Vec<u64>,
                #[prost(message, optional, tag = "8")]
                pub time: Option<prost_types::Timestamp>,
                #[prost(oneof = "Choice", tags = "9, 10, 11, 12, 3000")]
                pub choice: Option<Choice>,
                #[prost(string, repeated, tag = "16")]
                pub texts: Vec<String>,
                #[prost(bytes = "vec", optional, tag = "1220")]
                pub data: Option<Vec<u8>>,
            }

            #[derive(Clone, PartialEq, prost::Oneof)]
            #[prost(prost_path = $runtime)]
            pub enum Choice {
                #[prost(bool, tag = "9")]
                Flag(bool),
                #[prost(double, tag = "10")]
                Real(f64),
                #[prost(sint64, tag = "11")]
                Signed(i64),
                #[prost(fixed64, tag = "12")]
                Fixed(u64),
                #[prost(uint64, tag = "3000")]
                Unsigned(u64),
            }
        }
    };
}

sample!(theirs, "::prost");
sample!(ours, "::lh_codec::runtime");
lh_codec::implement_message!(ours::Sample);

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn number(&mut self) -> i64 {
        let shift = self.below(64);
        self.0.cast_signed() >> shift
    }

    fn text(&mut self) -> String {
        let longest = [1, 4, 4, 80, 80, 10_000][self.below(6)];
        "é".repeat(self.below(longest))
    }

    fn sample(&mut self, depth: usize) -> theirs::Sample {
        use theirs::Choice::{Fixed, Flag, Real, Signed, Unsigned};
        let mut sample = theirs::Sample::default();
        for _ in 0..self.below(2 * depth + 1) {
            let number = self.number();
            let unsigned = number.cast_unsigned();
            let choices = [Flag(number < 0), Real(number as f64), Signed(number), Fixed(unsigned), Unsigned(unsigned)];
            match self.below(11) {
                0 => sample.text = self.text(),
                1 => sample.inner = Some(Box::new(self.sample(depth - 1))),
                2 => sample.small = number as i32,
                3 => sample.list.push(self.sample(depth - 1)),
                4 => sample.named.extend([(self.text(), self.sample(depth - 1))]),
                5 => sample.counts.extend([(self.number() as u32, number)]),
                6 => sample.packed.push(unsigned),
                7 => sample.time = Some(prost_types::Timestamp { seconds: number, nanos: self.number() as i32 }),
                8 => sample.choice = Some(choices[self.below(choices.len())].clone()),
                9 => sample.texts.push(self.text()),
                _ => sample.data = Some(self.text().into_bytes()),
            }
        }
        sample
    }
}

fn assert_same_bytes(sample: &theirs::Sample) {
    let expected = sample.encode_to_vec();
    let decoded = ours::Sample::decode(expected.as_slice()).unwrap();
    let encoded = decoded.encode_to_vec();
    assert_eq!(encoded, expected);
    assert_eq!(encoded.capacity(), expected.len());
    assert_eq!(decoded.encode_length_delimited_to_vec(), sample.encode_length_delimited_to_vec());
    let mut appended = b"before".to_vec();
    decoded.append_to(&mut appended);
    assert_eq!(appended, [b"before", expected.as_slice()].concat());
}

#[test]
fn random_messages_have_the_same_bytes() {
    for seed in 0..3_000 {
        assert_same_bytes(&Random(seed).sample(6));
    }
}

/// The further byte of an inner length can make an outer length longer too.
#[test]
fn nested_lengths_cross_the_sizes_of_varints() {
    for limit in [1 << 7, 1 << 14, 1 << 21] {
        for length in limit - 20..=limit {
            let mut sample = theirs::Sample { text: "x".repeat(length), ..Default::default() };
            for _ in 0..3 {
                sample = theirs::Sample { inner: Some(Box::new(sample)), small: 1, ..Default::default() };
            }
            assert_same_bytes(&sample);
        }
    }
}

#[test]
fn damaged_messages_have_the_same_values_or_errors() {
    let mut errors = 0;
    for seed in 0..20_000 {
        let mut random = Random(seed);
        let mut bytes = [random.sample(3).encode_to_vec(), random.sample(3).encode_to_vec()].concat();
        let position = random.below(bytes.len().clamp(1, 100));
        match bytes.get_mut(position) {
            Some(byte) if seed % 4 > 0 => *byte ^= 1 << random.below(8),
            _ => bytes.truncate(position),
        }
        let expected = theirs::Sample::decode(bytes.as_slice()).map(|sample| sample.encode_to_vec());
        let found = ours::Sample::decode(bytes.as_slice()).map(|sample| sample.encode_to_vec());
        assert_eq!(found, expected, "seed {seed}");
        errors += usize::from(found.is_err());
    }
    assert!((2_000..18_000).contains(&errors), "{errors}");
}
