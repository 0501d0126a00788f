// Logs in with minio-go's LDAP credentials and prints an object: HOST:PORT USER PASSWORD BUCKET KEY.
package main

import (
	"context"
	"io"
	"log"
	"os"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	login := must(credentials.NewLDAPIdentity("http://"+os.Args[1], os.Args[2], os.Args[3]))
	client := must(minio.New(os.Args[1], &minio.Options{Creds: login}))
	object := must(client.GetObject(context.Background(), os.Args[4], os.Args[5], minio.GetObjectOptions{}))
	must(io.Copy(os.Stdout, object))
}
