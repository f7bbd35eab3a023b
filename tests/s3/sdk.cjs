// Work of Amazon's SDK for JavaScript: `node sdk.cjs JOB ARGUMENT...`. The output is the SDK's version.

const assert = require("node:assert/strict");
const { randomBytes } = require("node:crypto");
const { createReadStream, writeFileSync } = require("node:fs");
const sdk = require("@aws-sdk/client-s3");
const { Upload } = require("@aws-sdk/lib-storage");
const { getSignedUrl } = require("@aws-sdk/s3-request-presigner");

const client = new sdk.S3({ forcePathStyle: true });

async function upload(file, Bucket, Key) {
    const done = await new Upload({ client, params: { Bucket, Key, Body: createReadStream(file) } }).done();
    assert.ok(done.ETag, "the upload has no ETag");
    assert.equal(done.Location, `${process.env.AWS_ENDPOINT_URL}/${Bucket}/${Key}`);
}

async function copy(CopySource, Bucket, Key) {
    const done = await client.copyObject({ CopySource, Bucket, Key });
    assert.ok(done.CopyObjectResult.ETag, "the copy has no ETag");
}

async function presigned(command, options) {
    const answer = await fetch(await getSignedUrl(client, command), options);
    const body = Buffer.from(await answer.arrayBuffer());
    assert.equal(answer.status, 200, `${command.constructor.name}: ${body}`);
    return { body, ETag: answer.headers.get("ETag") };
}

async function work(Bucket, oddName) {
    const small = randomBytes(100_000);
    const large = randomBytes(11 << 20);
    writeFileSync("small", small);
    writeFileSync("large", large);
    await client.putObject({ Bucket, Key: "empty", Body: "" });
    await client.putObject({ Bucket, Key: "streamed", Body: createReadStream("large") });

    const put = { method: "PUT", body: small };
    await presigned(new sdk.PutObjectCommand({ Bucket, Key: oddName }), put);
    assert.ok(small.equals((await presigned(new sdk.GetObjectCommand({ Bucket, Key: oddName }))).body));
    const parted = { Bucket, Key: "parted" };
    parted.UploadId = (await client.createMultipartUpload(parted)).UploadId;
    const { ETag } = await presigned(new sdk.UploadPartCommand({ ...parted, PartNumber: 1 }), put);
    await client.completeMultipartUpload({ ...parted, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });

    await upload("small", Bucket, "small");
    await upload("large", Bucket, "large");
    await copy(`${Bucket}/large`, Bucket, "copy");

    const empty = Buffer.alloc(0);
    const wanted = { copy: large, empty, [oddName]: small, large, parted: small, small, streamed: large };
    const keys = [];
    for await (const page of sdk.paginateListObjectsV2({ client, pageSize: 3 }, { Bucket })) {
        keys.push(...page.Contents.map((one) => one.Key));
    }
    assert.deepEqual(keys, Object.keys(wanted).sort());
    for (const Key of keys) {
        const { Body } = await client.getObject({ Bucket, Key });
        assert.ok(wanted[Key].equals(await Body.transformToByteArray()), `${Key} has other bytes`);
    }
    await client.deleteObjects({ Bucket, Delete: { Objects: keys.map((Key) => ({ Key })) } });
    assert.equal((await client.listObjectsV2({ Bucket })).KeyCount, 0);
}

const jobs = { work, upload, copy };
const [job, ...words] = process.argv.slice(2);
jobs[job](...words).then(() => console.log(require("@aws-sdk/client-s3/package.json").version));
