//! The fast reader of events and the fast writer of facts agree with prost, on every field that the
//! contract has.

use proofline_proto::{canonical::Refill as _, v1};
use proptest::prelude::*;
use proptest::test_runner::TestRng;
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value,
};

fn descriptor(name: &str) -> MessageDescriptor {
    static POOL: std::sync::LazyLock<DescriptorPool> =
        std::sync::LazyLock::new(|| DescriptorPool::decode(proofline_proto::DESCRIPTORS).unwrap());
    POOL.get_message_by_name(name).unwrap()
}

fn pick<T: Clone>(rng: &mut TestRng, of: &[T]) -> T {
    of[rng.next_u32() as usize % of.len()].clone()
}

fn value(rng: &mut TestRng, field: &FieldDescriptor) -> Value {
    let text = pick(rng, &["", "a", "b", "é", &"long".repeat(40)]).to_owned();
    match field.kind() {
        Kind::String => Value::String(text),
        Kind::Bytes => Value::Bytes(text.into()),
        Kind::Bool => Value::Bool(pick(rng, &[false, true])),
        Kind::Uint64 | Kind::Fixed64 => {
            Value::U64(pick(rng, &[0, 1, 127, 128, 1 << 35, 1 << 63, u64::MAX]))
        }
        Kind::Uint32 => Value::U32(pick(rng, &[0, 1, 127, 128, u32::MAX])),
        Kind::Enum(_) => Value::EnumNumber(pick(rng, &[0, 1, 2, -1, i32::MAX, i32::MIN])),
        Kind::Message(inner) => Value::Message(message(rng, inner)),
        other => panic!("{other:?}"),
    }
}

/// Fills about half of the fields, and one member of a oneof.
fn message(rng: &mut TestRng, of: MessageDescriptor) -> DynamicMessage {
    let mut made = DynamicMessage::new(of.clone());
    let members: Vec<_> = of
        .oneofs()
        .map(|it| pick(rng, &it.fields().collect::<Vec<_>>()))
        .collect();
    for field in of
        .fields()
        .filter(|field| field.containing_oneof().is_none() || members.contains(field))
    {
        let mut values: Vec<Value> = (0..pick(rng, &[0, 0, 1, 2, 3]))
            .map(|_| value(rng, &field))
            .collect();
        match values.pop() {
            Some(_) if field.is_list() => made.set_field(&field, Value::List(values)),
            Some(one) => made.set_field(&field, one),
            None => (),
        }
    }
    made
}

fn encoded<T: prost::Message + Default>(name: &'static str) -> impl Strategy<Value = Vec<u8>> {
    Just(()).prop_perturb(move |(), mut rng| {
        message(&mut rng, descriptor(name))
            .transcode_to::<T>()
            .unwrap()
            .encode_to_vec()
    })
}

/// Asserts that `room` takes exactly what prost decodes and encodes to the same bytes, and returns
/// whether it did.
fn compare(room: &mut v1::Event, bytes: &[u8]) -> bool {
    let expected = v1::Event::decode(bytes)
        .ok()
        .filter(|event| event.encode_to_vec() == bytes);
    assert_eq!(
        room.refill(bytes).map(|()| &*room),
        expected.as_ref(),
        "{bytes:02x?}"
    );
    expected.is_some()
}

proptest! {
    #[test]
    fn reused_event_keeps_no_old_fields(events in prop::collection::vec(encoded::<v1::Event>("proofline.v1.Event"), 8)) {
        let mut room = v1::Event::default();
        for bytes in events {
            prop_assert!(compare(&mut room, &bytes));
        }
    }

    #[test]
    fn altered_bytes_are_accepted_iff_canonical(
        bytes in encoded::<v1::Event>("proofline.v1.Event"),
        changes in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![0..3_u8, 127..130_u8, any::<u8>()]), 24),
    ) {
        let mut room = v1::Event::default();
        for (at, byte) in changes {
            let (before, rest) = bytes.split_at(at.index(bytes.len() + 1));
            let behind = rest.get(1..).unwrap_or_default();
            for altered in [[before, &[byte], behind], [before, &[byte], rest], [before, behind, &[]], [before, &[], &[]], [&bytes, rest, &[]]] {
                compare(&mut room, &altered.concat());
            }
        }
    }

    #[test]
    fn facts_encoding_matches_prost(bytes in encoded::<v1::Facts>("proofline.v1.Facts")) {
        let mut written = Vec::new();
        v1::Facts::decode(&*bytes).unwrap().write_to(&mut written);
        prop_assert_eq!(written, bytes);
    }
}

#[test]
fn non_canonical_encodings_are_refused() {
    let ten = |first: u8, last: u8| [&[0x20, first][..], &[0xff; 8], &[last]].concat();
    let hints = |flag: u8| vec![0xb2, 0x02, 4, 0x22, 2, 0x08, flag];
    let size = |last: u8| [&[0x42, 11, 0x20][..], &[0xff; 9], &[last]].concat();
    for canonical in [
        vec![0x20, 1],
        ten(0xff, 1),
        hints(1),
        size(1),
        vec![0x2a, 0],
    ] {
        assert!(
            compare(&mut v1::Event::default(), &canonical),
            "{canonical:02x?}"
        );
    }
    for (why, other) in [
        ("a default number", vec![0x20, 0]),
        ("a default text", vec![0x12, 0]),
        ("default bytes", vec![0x0a, 0]),
        ("a default time", [&[0x19][..], &[0; 8]].concat()),
        ("a long value", vec![0x20, 0x81, 0]),
        ("a long key", vec![0xa0, 0, 1]),
        ("a long length", vec![0x12, 0x81, 0, b'a']),
        (
            "a negative number in 32 bits",
            vec![0x20, 0xff, 0xff, 0xff, 0xff, 0x0f],
        ),
        ("more than 64 bits", size(3)),
        ("a flag of 2", hints(2)),
        ("another order", vec![0x20, 1, 0x12, 1, b'a']),
        ("a field twice", vec![0x2a, 0, 0x2a, 0]),
        ("two bodies", vec![0xa2, 1, 0, 0xaa, 1, 0]),
        ("an unknown field", vec![0x78, 1]),
        ("a key of 0", vec![0x20, 1, 0]),
    ] {
        assert!(!compare(&mut v1::Event::default(), &other), "{why}");
    }
}
