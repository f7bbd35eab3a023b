//! Keys: those that are refused, their order, and their deletion in batches.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{Attribute, Attributes, Error, ObjectStore, ObjectStoreExt};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::rotating::three_nodes;
use crate::{SIZES, keys, read};

#[tokio::test]
async fn a_key_that_is_no_path_is_refused_by_name() {
    let (_cluster, store) = three_nodes();
    store.put(&"a/b".into(), "kept".into()).await.unwrap();
    for text in ["", "a", "a/b/c", "c:d", "x/.ringway/y", &"n".repeat(256), &["n"; 2049].join("/")] {
        let key = Path::parse(text).unwrap();
        let mut errors = vec![store.copy(&"a/b".into(), &key).await.unwrap_err()];
        for bytes in SIZES {
            errors.push(store.put(&key, vec![0; bytes].into()).await.unwrap_err());
        }
        for error in errors {
            assert!(matches!(error, Error::NotSupported { .. }), "{error}");
            assert!(error.to_string().contains(&format!("key {text:?}")), "{error}");
        }
        assert!(matches!(store.head(&key).await, Err(Error::NotFound { .. })), "{text}");
    }
    let long = Attributes::from_iter([(Attribute::ContentType, "x".repeat(257))]);
    let put = store.put_opts(&"a/b".into(), "new".into(), long.into()).await;
    assert!(matches!(put, Err(Error::NotSupported { .. })), "{put:?}");
    assert_eq!(keys(&store).await, ["a/b"]);
    assert_eq!(read(&store, "a/b").await, "kept");
}

#[tokio::test]
async fn copies_and_renames_keep_bytes_and_attributes_also_onto_their_source() {
    let (_cluster, store) = three_nodes();
    let [a, b, c] = ["a", "b", "c"].map(Path::from);
    let attributes = Attributes::from_iter([
        (Attribute::ContentType, "a"),
        (Attribute::Metadata("content-type".into()), ""),
    ]);
    for bytes in SIZES {
        store.put_opts(&a, vec![1; bytes].into(), attributes.clone().into()).await.unwrap();
        store.copy(&a, &a).await.unwrap();
        store.rename(&a, &a).await.unwrap();
        store.copy(&a, &b).await.unwrap();
        assert!(matches!(store.rename_if_not_exists(&a, &b).await, Err(Error::AlreadyExists { .. })));
        store.rename(&b, &c).await.unwrap();
        assert_eq!(keys(&store).await, ["a", "c"]);
        let got = store.get(&c).await.unwrap();
        assert_eq!(got.attributes, attributes);
        assert!(got.bytes().await.unwrap() == vec![1; bytes]);
    }
}

#[tokio::test]
async fn deletions_share_log_entries_and_a_bad_key_fails_alone() {
    let (cluster, store) = three_nodes();
    let all: Vec<_> = (0..600).map(|number| Path::from(number.to_string())).collect();
    try_join_all(all.iter().map(|key| store.put(key, "".into()))).await.unwrap();
    let delete =
        |keys: Vec<Path>| store.delete_stream(stream::iter(keys).map(Ok).boxed()).collect::<Vec<_>>();

    let results = delete(["0", ".ringway", "1", "1", "missing"].map(Path::from).into()).await;
    assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, false, true, true, true]);
    assert_eq!(keys(&store).await.len(), 598);

    let before = cluster.shard(1).put("mark", "").await.unwrap().index;
    assert!(delete(all.clone()).await.into_iter().map(Result::unwrap).eq(all));
    assert!(cluster.shard(1).put("mark", "").await.unwrap().index.0 < before.0 + 30);
    assert_eq!(keys(&store).await, ["mark"]);
}

#[tokio::test]
async fn pages_have_each_key_and_folder_once_and_in_order() {
    let (_cluster, store) = three_nodes();
    let mut random = StdRng::seed_from_u64(1);
    // '.' and '0' are the neighbours of '/'. Only the names of objects end with '0'.
    let mut text = |most| -> String {
        (0..random.random_range(0..=most))
            .map(|_| ["a", "a/", "a.", "0a", "é/"][random.random_range(0..5)])
            .collect()
    };
    let all: BTreeSet<_> = (0..150).map(|_| text(4) + "0").collect();
    let paths: Vec<_> = all.iter().map(|key| Path::parse(key).unwrap()).collect();
    try_join_all(paths.iter().map(|key| store.put(key, "".into()))).await.unwrap();
    assert!(keys(&store).await.iter().eq(&all));
    for case in 0..100 {
        let (prefix, offset, has_folders) = (text(2), text(2), case % 2 == 0);
        let shown = |key: &String| match key[prefix.len()..].find('/') {
            Some(at) if has_folders => key[..=prefix.len() + at].to_owned(),
            _ => key.clone(),
        };
        let expected: BTreeSet<_> =
            all.iter().filter(|key| key.starts_with(&prefix) && **key > offset).map(shown).collect();
        let mut options = PaginatedListOptions {
            offset: Some(offset),
            delimiter: has_folders.then(|| "/".into()),
            max_keys: Some(1 + case % 7),
            ..Default::default()
        };
        let mut listed = Vec::new();
        loop {
            let page = store.list_paginated(Some(&prefix), options.clone()).await.unwrap();
            let mut names: Vec<_> =
                page.result.objects.iter().map(|meta| meta.location.to_string()).collect();
            names.extend(page.result.common_prefixes.iter().map(|folder| format!("{folder}/")));
            assert!(Some(names.len()) <= options.max_keys);
            names.sort();
            listed.extend(names);
            options.page_token = page.page_token;
            if options.page_token.is_none() {
                break;
            }
        }
        assert_eq!(listed, Vec::from_iter(expected), "{prefix:?}, {options:?}");
    }
}

#[tokio::test]
async fn lists_hide_the_files_that_s3_keeps_for_buckets_and_folders() {
    let (cluster, store) = three_nodes();
    for path in [".ringway-buckets/data", "data/empty/.ringway-folder", "data/.ringway-folder", "data/a"] {
        cluster.shard(1).put(path, "").await.unwrap();
    }
    assert_eq!(keys(&store).await, ["data/a"]);
    assert_eq!(store.list_with_delimiter(None).await.unwrap().common_prefixes, ["data".into()]);
    let listed = store.list_with_delimiter(Some(&"data".into())).await.unwrap();
    assert_eq!((listed.objects.len(), listed.common_prefixes), (1, vec!["data/empty".into()]));
}
