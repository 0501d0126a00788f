// Does with aws-sdk-go-v2 and its transfer manager what ../sdks.py asks: a command a line in, its answer a line out.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"runtime/debug"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

type command struct {
	Do        string   `json:"do"`
	Endpoint  string   `json:"endpoint"`
	AccessKey string   `json:"access_key"`
	SecretKey string   `json:"secret_key"`
	Bucket    string   `json:"bucket"`
	Key       string   `json:"key"`
	Path      string   `json:"path"`
	To        string   `json:"to"`
	Keys      []string `json:"keys"`
	Method    string   `json:"method"`
	Prefix    string   `json:"prefix"`
	PageSize  int32    `json:"page_size"`
}

func main() {
	commands, answers := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var asked command
		err := commands.Decode(&asked)
		if errors.Is(err, io.EOF) {
			return
		}
		var answer any
		if err == nil {
			answer, err = asked.run(context.Background())
		}
		if err == nil {
			err = answers.Encode(answer)
		}
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s %q: %v\n", asked.Do, asked.Key, err)
			os.Exit(1)
		}
	}
}

func (c command) run(ctx context.Context) (any, error) {
	client := s3.New(s3.Options{
		BaseEndpoint: aws.String(c.Endpoint),
		Region:       "us-east-1",
		Credentials:  credentials.NewStaticCredentialsProvider(c.AccessKey, c.SecretKey, ""),
		UsePathStyle: true,
	})
	bucket, key := aws.String(c.Bucket), aws.String(c.Key)
	switch c.Do {
	case "version":
		return version()
	case "make":
		_, err := client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket})
		return nil, err
	case "put":
		file, err := os.Open(c.Path)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		_, err = transfermanager.New(client).UploadObject(ctx, &transfermanager.UploadObjectInput{
			Bucket: bucket, Key: key, Body: file,
		})
		return nil, err
	case "get":
		file, err := os.Create(c.Path)
		if err != nil {
			return nil, err
		}
		_, err = transfermanager.New(client).DownloadObject(ctx, &transfermanager.DownloadObjectInput{
			Bucket: bucket, Key: key, WriterAt: file,
		})
		return nil, errors.Join(err, file.Close())
	case "copy":
		// The SDK sends the source as it is given.
		source := (&url.URL{Path: c.Bucket + "/" + c.Key}).EscapedPath()
		_, err := client.CopyObject(ctx, &s3.CopyObjectInput{Bucket: bucket, Key: aws.String(c.To), CopySource: &source})
		return nil, err
	case "list":
		keys := []string{}
		pages := s3.NewListObjectsV2Paginator(client, &s3.ListObjectsV2Input{
			Bucket: bucket, Prefix: aws.String(c.Prefix), MaxKeys: aws.Int32(c.PageSize),
		})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx)
			if err != nil {
				return nil, err
			}
			for _, object := range page.Contents {
				keys = append(keys, *object.Key)
			}
		}
		return keys, nil
	case "delete":
		var objects []types.ObjectIdentifier
		for _, key := range c.Keys {
			objects = append(objects, types.ObjectIdentifier{Key: aws.String(key)})
		}
		answer, err := client.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: bucket, Delete: &types.Delete{Objects: objects}})
		if err == nil && len(answer.Errors) > 0 {
			err = fmt.Errorf("not deleted: %s: %s", *answer.Errors[0].Key, *answer.Errors[0].Code)
		}
		return nil, err
	case "url":
		signer := s3.NewPresignClient(client)
		if c.Method == "PUT" {
			signed, err := signer.PresignPutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: key})
			if err != nil {
				return nil, err
			}
			return signed.URL, nil
		}
		signed, err := signer.PresignGetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: key})
		if err != nil {
			return nil, err
		}
		return signed.URL, nil
	case "form":
		signed, err := s3.NewPresignClient(client).PresignPostObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: key})
		if err != nil {
			return nil, err
		}
		return map[string]any{"url": signed.URL, "fields": signed.Values}, nil
	case "remove":
		_, err := client.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: bucket})
		return nil, err
	}
	return nil, errors.New("no such command")
}

func version() (string, error) {
	build, ok := debug.ReadBuildInfo()
	if ok {
		for _, module := range build.Deps {
			if module.Path == "github.com/aws/aws-sdk-go-v2/service/s3" {
				return module.Version, nil
			}
		}
	}
	return "", errors.New("the build does not tell the SDK's version")
}
