//! Tests of `Dice`, the input generator.

use outbox_fuzz::Dice;

#[test]
fn the_same_bytes_give_the_same_choices_and_exhausted_input_gives_zeros() {
    let bytes: Vec<u8> = (0_u8..64).map(|n| n.wrapping_mul(37)).collect();
    let generate = || Dice::new(&bytes).mutated(&["{\"a\": 1}", "[]"]);
    assert_eq!(generate(), generate());
    let mut none = Dice::new(&[]);
    assert_eq!((none.byte(), none.below(7), none.once_in(3)), (0, 0, false));
    assert_eq!(none.mutated(&["seed"]), b"seed");
}

#[test]
fn most_mutated_texts_differ_from_their_seeds() {
    let seeds = ["{\"a\": 1}", "[]"];
    let texts = (0..=255).map(|n| Dice::new(&[n, n, n, n / 2, n, n]).mutated(&seeds));
    let n_changed = texts.filter(|text| !seeds.iter().any(|s| s.as_bytes() == text)).count();
    assert!((128..256).contains(&n_changed), "{n_changed}");
}
