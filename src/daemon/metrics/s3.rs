//! Metrics of the endpoint for S3. A request counts at the node that the client has asked.

use super::family::{Family, Read, counter, gauge, histogram};

pub(super) const FAMILIES: &[Family] = &[
    counter(
        "ringway_s3_requests_total",
        "Requests of S3. One that is refused before its operation is known has the operation Refused.",
        Read::S3(|s3, out| {
            s3.operations.iter().for_each(|one| out.put(&[("operation", &one.operation)], one.requests))
        }),
    ),
    counter(
        "ringway_s3_errors_total",
        "Requests of S3 that were answered with an error.",
        Read::S3(|s3, out| {
            for (one, error) in
                s3.operations.iter().flat_map(|one| one.errors.iter().map(move |error| (one, error)))
            {
                out.put(&[("operation", &one.operation), ("code", &error.code)], error.count);
            }
        }),
    ),
    counter(
        "ringway_s3_failed_total",
        "Requests of S3 that have failed because of the cluster, and not because of the client.",
        Read::S3(|s3, out| out.put(&[], s3.operations.iter().map(|one| one.failed).sum::<u64>())),
    ),
    histogram(
        "ringway_s3_request_seconds",
        "Time from the head of a request until its answer begins.",
        Read::S3(|s3, out| {
            s3.operations.iter().for_each(|one| out.lengths(&[("operation", &one.operation)], &one.times))
        }),
    ),
    gauge("ringway_s3_uploads", "Open uploads in parts.", Read::S3(|s3, out| out.put(&[], s3.uploads))),
];
