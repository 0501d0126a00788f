import com.amazonaws.HttpMethod;
import com.amazonaws.auth.AWSStaticCredentialsProvider;
import com.amazonaws.auth.BasicAWSCredentials;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.services.s3.AmazonS3;
import com.amazonaws.services.s3.AmazonS3ClientBuilder;
import com.amazonaws.services.s3.model.DeleteObjectsRequest;
import com.amazonaws.services.s3.model.ListObjectsV2Request;
import com.amazonaws.services.s3.transfer.TransferManagerBuilder;
import com.amazonaws.util.VersionInfoUtils;
import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.stream.StreamSupport;

/** aws-sdk-java version 1, with its transfer manager. */
final class V1 {
    private V1() {
    }

    public static void main(String[] words) {
        Commands.answer(V1::run);
    }

    private static Object run(JsonNode asked) throws Exception {
        var keys = new BasicAWSCredentials(asked.path("access_key").asText(), asked.path("secret_key").asText());
        var client = AmazonS3ClientBuilder.standard()
            .withEndpointConfiguration(new EndpointConfiguration(asked.path("endpoint").asText(), "us-east-1"))
            .withCredentials(new AWSStaticCredentialsProvider(keys))
            .withPathStyleAccessEnabled(true)
            .build();
        var transfers = TransferManagerBuilder.standard().withS3Client(client).build();
        var bucket = asked.path("bucket").asText();
        var key = asked.path("key").asText();
        var file = new File(asked.path("path").asText());
        try {
            switch (asked.path("do").asText()) {
                case "version":
                    return VersionInfoUtils.getVersion();
                case "make":
                    client.createBucket(bucket);
                    return null;
                case "put":
                    transfers.upload(bucket, key, file).waitForCompletion();
                    return null;
                case "get":
                    transfers.download(bucket, key, file).waitForCompletion();
                    return null;
                case "copy":
                    transfers.copy(bucket, key, bucket, asked.path("to").asText()).waitForCompletion();
                    return null;
                case "list":
                    return list(client, bucket, asked.path("prefix").asText(), asked.path("page_size").asInt());
                case "delete":
                    var names = StreamSupport.stream(asked.path("keys").spliterator(), false).map(JsonNode::asText);
                    client.deleteObjects(new DeleteObjectsRequest(bucket).withKeys(names.toArray(String[]::new)));
                    return null;
                case "url":
                    var end = Date.from(Instant.now().plus(Duration.ofMinutes(5)));
                    return client.generatePresignedUrl(bucket, key, end, HttpMethod.valueOf(asked.path("method").asText()));
                case "remove":
                    client.deleteBucket(bucket);
                    return null;
                default:
                    throw new IllegalArgumentException("no such command");
            }
        } finally {
            transfers.shutdownNow();
        }
    }

    private static List<String> list(AmazonS3 client, String bucket, String prefix, int pageSize) {
        var keys = new ArrayList<String>();
        var request = new ListObjectsV2Request().withBucketName(bucket).withPrefix(prefix).withMaxKeys(pageSize);
        while (true) {
            var page = client.listObjectsV2(request);
            page.getObjectSummaries().forEach(entry -> keys.add(entry.getKey()));
            if (!page.isTruncated()) {
                return keys;
            }
            request.setContinuationToken(page.getNextContinuationToken());
        }
    }
}
