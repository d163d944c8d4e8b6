//! Applies `deny_unknown_fields` to a single use of a type.
//!
//! A chat node rejects unknown keys in its configuration file. The operator deserializes the same types, but
//! must ignore the keys that a newer CRD adds.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, IntoDeserializer, MapAccess, Visitor},
};

pub(crate) fn deny_unknown<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    T::deserialize(DenyUnknownFields(deserializer, &[]))
}

pub(crate) fn deny_unknown_in_each<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent, bound = "T: Deserialize<'de>")]
    struct Item<T>(#[serde(deserialize_with = "deny_unknown")] T);
    Ok(Vec::<Item<T>>::deserialize(deserializer)?.into_iter().map(|item| item.0).collect())
}

/// A serde adapter that rejects unknown keys, like `#[serde(deny_unknown_fields)]`.
///
/// The first field is the wrapped deserializer, visitor or other serde helper. The second lists the allowed
/// keys.
struct DenyUnknownFields<T>(T, &'static [&'static str]);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for DenyUnknownFields<D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_struct(name, fields, DenyUnknownFields(visitor, fields))
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for DenyUnknownFields<V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(formatter)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(DenyUnknownFields(map, self.1))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for DenyUnknownFields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        self.0.next_key_seed(DenyUnknownFields(seed, self.1))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.0.next_value_seed(seed)
    }
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for DenyUnknownFields<K> {
    type Value = K::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<K::Value, D::Error> {
        let key = String::deserialize(deserializer)?;
        if !self.1.contains(&&*key) {
            return Err(D::Error::unknown_field(&key, self.1));
        }
        self.0.deserialize(key.into_deserializer())
    }
}
