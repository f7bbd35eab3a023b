//! The conformance functions of `object_store`, with successive calls at different nodes.

use object_store::{Error, ObjectStoreExt, integration};

use crate::rotating::three_nodes;

#[tokio::test]
async fn puts_and_gets_conform() {
    let (_cluster, store) = three_nodes();
    integration::put_get_delete_list(&store).await;
    integration::get_opts(&store).await;
    integration::put_opts(&store, true).await;
    let missing = integration::get_nonexistent_object(&store, None).await;
    assert!(matches!(missing, Err(Error::NotFound { .. })), "{missing:?}");
    integration::put_get_attributes(&store).await;
    // That function also accepts a store without attributes.
    assert!(!store.get(&"attributes".into()).await.unwrap().attributes.is_empty());
}

#[tokio::test]
async fn lists_conform() {
    let (_cluster, store) = three_nodes();
    integration::list_uses_directories_correctly(&store).await;
    integration::list_with_delimiter(&store).await;
    integration::list_with_offset_exclusivity(&store).await;
    integration::list_paginated(&store, &store).await;
}

#[tokio::test]
async fn copies_and_renames_conform() {
    let (_cluster, store) = three_nodes();
    integration::rename_and_copy(&store).await;
    integration::copy_if_not_exists(&store).await;
    integration::copy_rename_nonexistent_object(&store).await;
}

#[tokio::test]
async fn uploads_conform() {
    let (_cluster, store) = three_nodes();
    integration::stream_get(&store).await;
    integration::multipart_race_condition(&store, true).await;
    integration::multipart_out_of_order(&store).await;
    // An upload stays on its node, and the next node reads the object.
    integration::multipart(&store, store.next()).await;
    integration::multipart_with_opts(&store, store.next()).await;
    integration::multipart_put_part_out_of_order(&store, store.next()).await;
}
