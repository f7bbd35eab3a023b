//! Uploads whose parts are missing, repeated or late.

use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt};

use crate::rotating::three_nodes;
use crate::{keys, read};

#[tokio::test]
async fn an_upload_completes_only_with_all_parts_and_takes_none_afterwards() {
    let (_cluster, store) = three_nodes();
    let mut upload = store.put_multipart(&"key".into()).await.unwrap();
    let first = upload.put_part("a".into());
    upload.put_part("b".into()).await.unwrap();
    assert!(upload.complete().await.unwrap_err().to_string().contains("part 0"));
    assert!(keys(&store).await.is_empty());
    first.await.unwrap();
    upload.complete().await.unwrap();
    upload.put_part("c".into()).await.unwrap_err();
    assert_eq!(read(&store, "key").await, "ab");
}

#[tokio::test]
async fn an_object_has_only_the_named_parts_of_its_own_upload() {
    let (_cluster, store) = three_nodes();
    let (node, key) = (store.next(), Path::from("key"));
    let (id, other) =
        (node.create_multipart(&key).await.unwrap(), node.create_multipart(&key).await.unwrap());
    let part = node.put_part(&key, &id, 0, "a".into()).await.unwrap();
    node.put_part(&key, &id, 1, "unused".into()).await.unwrap();
    let foreign = node.put_part(&key, &other, 0, "b".into()).await.unwrap();
    node.complete_multipart(&key, &id, vec![foreign.clone()]).await.unwrap_err();
    node.complete_multipart(&key, &id, vec![part]).await.unwrap();
    node.abort_multipart(&key, &other).await.unwrap();
    assert!(matches!(
        node.complete_multipart(&key, &other, vec![foreign]).await,
        Err(Error::NotFound { .. })
    ));
    assert_eq!(read(&store, "key").await, "a");
}
