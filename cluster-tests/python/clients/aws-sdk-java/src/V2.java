import com.fasterxml.jackson.databind.JsonNode;
import java.net.URI;
import java.nio.file.Path;
import java.time.Duration;
import java.util.stream.StreamSupport;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.core.util.VersionInfo;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.s3.S3AsyncClient;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.S3Configuration;
import software.amazon.awssdk.services.s3.model.ObjectIdentifier;
import software.amazon.awssdk.services.s3.model.S3Object;
import software.amazon.awssdk.services.s3.presigner.S3Presigner;
import software.amazon.awssdk.transfer.s3.S3TransferManager;

/** aws-sdk-java version 2, with its transfer manager. */
final class V2 {
    private final URI endpoint;
    private final StaticCredentialsProvider keys;
    private final String bucket;
    private final String key;

    private V2(JsonNode asked) {
        endpoint = URI.create(asked.path("endpoint").asText());
        keys = StaticCredentialsProvider.create(
            AwsBasicCredentials.create(asked.path("access_key").asText(), asked.path("secret_key").asText()));
        bucket = asked.path("bucket").asText();
        key = asked.path("key").asText();
    }

    public static void main(String[] words) {
        Commands.answer(asked -> new V2(asked).run(asked));
    }

    private Object run(JsonNode asked) {
        var what = asked.path("do").asText();
        return switch (what) {
            case "version" -> VersionInfo.SDK_VERSION;
            case "put", "get" -> transfer(what, Path.of(asked.path("path").asText()));
            case "url" -> url(asked.path("method").asText());
            default -> call(what, asked);
        };
    }

    private Object call(String what, JsonNode asked) {
        try (var client = S3Client.builder()
                .endpointOverride(endpoint).region(Region.US_EAST_1).credentialsProvider(keys).forcePathStyle(true)
                .build()) {
            switch (what) {
                case "make":
                    client.createBucket(to -> to.bucket(bucket));
                    return null;
                case "copy":
                    client.copyObject(to -> to.sourceBucket(bucket).sourceKey(key)
                        .destinationBucket(bucket).destinationKey(asked.path("to").asText()));
                    return null;
                case "list":
                    return client.listObjectsV2Paginator(to -> to.bucket(bucket)
                        .prefix(asked.path("prefix").asText()).maxKeys(asked.path("page_size").asInt()))
                        .contents().stream().map(S3Object::key).toList();
                case "delete":
                    var objects = StreamSupport.stream(asked.path("keys").spliterator(), false)
                        .map(name -> ObjectIdentifier.builder().key(name.asText()).build()).toList();
                    var answer = client.deleteObjects(to -> to.bucket(bucket).delete(all -> all.objects(objects)));
                    if (answer.hasErrors()) {
                        throw new IllegalStateException("not deleted: " + answer.errors());
                    }
                    return null;
                case "remove":
                    client.deleteBucket(to -> to.bucket(bucket));
                    return null;
                default:
                    throw new IllegalArgumentException("no such command");
            }
        }
    }

    /** Leaves the client open until the process ends, since netty takes two seconds to close. */
    private Object transfer(String way, Path path) {
        // A transfer manager sends parts by itself only with a client of its own making.
        var client = S3AsyncClient.builder()
            .endpointOverride(endpoint).region(Region.US_EAST_1).credentialsProvider(keys).forcePathStyle(true)
            .multipartEnabled(true).build();
        var transfers = S3TransferManager.builder().s3Client(client).build();
        var done = way.equals("put")
            ? transfers.uploadFile(to -> to.source(path).putObjectRequest(put -> put.bucket(bucket).key(key)))
                .completionFuture()
            : transfers.downloadFile(to -> to.destination(path).getObjectRequest(get -> get.bucket(bucket).key(key)))
                .completionFuture();
        done.join();
        return null;
    }

    private String url(String method) {
        var life = Duration.ofMinutes(5);
        try (var signer = S3Presigner.builder()
                .endpointOverride(endpoint).region(Region.US_EAST_1).credentialsProvider(keys)
                .serviceConfiguration(S3Configuration.builder().pathStyleAccessEnabled(true).build()).build()) {
            var signed = method.equals("PUT")
                ? signer.presignPutObject(to -> to.signatureDuration(life).putObjectRequest(put -> put.bucket(bucket).key(key)))
                : signer.presignGetObject(to -> to.signatureDuration(life).getObjectRequest(get -> get.bucket(bucket).key(key)));
            return signed.url().toString();
        }
    }
}
