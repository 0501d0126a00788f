// Does with the AWS SDK for JavaScript v3 what ../sdks.py asks: a command a line in, its answer a line out.
import { createReadStream, createWriteStream, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import {
  CopyObjectCommand, CreateBucketCommand, DeleteBucketCommand, DeleteObjectsCommand, GetObjectCommand, PutObjectCommand,
  S3Client, paginateListObjectsV2,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { createPresignedPost } from "@aws-sdk/s3-presigned-post";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";

/**
 * @typedef {{
 *   do: string, endpoint: string, access_key: string, secret_key: string, bucket: string, key: string, path: string,
 *   to: string, keys: string[], method: string, prefix: string, page_size: number,
 * }} Command
 */

/**
 * @param {Command} asked
 * @returns {Promise<unknown>}
 */
async function run(asked) {
  const client = new S3Client({
    endpoint: asked.endpoint,
    region: "us-east-1",
    credentials: { accessKeyId: asked.access_key, secretAccessKey: asked.secret_key },
    forcePathStyle: true,
  });
  const object = { Bucket: asked.bucket, Key: asked.key };
  switch (asked.do) {
    case "version":
      return JSON.parse(readFileSync("package.json", "utf8")).dependencies["@aws-sdk/client-s3"];
    case "make":
      return void await client.send(new CreateBucketCommand({ Bucket: asked.bucket }));
    case "put":
      return void await new Upload({ client, params: { ...object, Body: createReadStream(asked.path) } }).done();
    case "get": {
      const { Body } = await client.send(new GetObjectCommand(object));
      if (!(Body instanceof Readable)) throw new Error("no body");
      return pipeline(Body, createWriteStream(asked.path));
    }
    case "copy": {
      // The SDK sends the source as it is given.
      const CopySource = encodeURIComponent(`${asked.bucket}/${asked.key}`);
      return void await client.send(new CopyObjectCommand({ Bucket: asked.bucket, Key: asked.to, CopySource }));
    }
    case "list": {
      const keys = [];
      const wanted = { Bucket: asked.bucket, Prefix: asked.prefix };
      for await (const page of paginateListObjectsV2({ client, pageSize: asked.page_size }, wanted)) {
        keys.push(...(page.Contents ?? []).map((entry) => entry.Key));
      }
      return keys;
    }
    case "delete": {
      const Delete = { Objects: asked.keys.map((Key) => ({ Key })) };
      const { Errors } = await client.send(new DeleteObjectsCommand({ Bucket: asked.bucket, Delete }));
      if (Errors?.length) throw new Error(`not deleted: ${JSON.stringify(Errors)}`);
      return;
    }
    case "url":
      return getSignedUrl(client, asked.method === "PUT" ? new PutObjectCommand(object) : new GetObjectCommand(object));
    case "form":
      return createPresignedPost(client, object);
    case "remove":
      return void await client.send(new DeleteBucketCommand({ Bucket: asked.bucket }));
  }
  throw new Error(`no such command: ${asked.do}`);
}

try {
  for await (const line of createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await run(JSON.parse(line)) ?? null));
  }
} catch (error) {
  console.error(String(error));
  process.exitCode = 1;
}
