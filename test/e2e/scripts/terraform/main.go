// Command terraform asks a server for what the AWS provider of Terraform asks for, in its order and with its
// expectations: it makes resources, reads them again until they are there, refreshes, changes and destroys them. The
// provider itself is too large to be built for a test.
//
// usage: terraform (endpoint and keys come from the environment)
//
// Resources: aws_s3_bucket, aws_s3_bucket_policy, aws_s3_account_public_access_block, aws_iam_user,
// aws_iam_user_login_profile, aws_iam_access_key, aws_iam_policy, aws_iam_role, aws_iam_user_policy_attachment and
// aws_iam_role_policy_attachment. What is asked follows the provider's releases since 6.23, of November 2025.
//
// It is a module of its own, so that the SDKs are none of the server's.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/iam"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3control"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
)

// provider are the provider's clients.
type provider struct {
	ctx     context.Context
	s3      *s3.Client
	control *s3control.Client
	iam     *iam.Client
	sts     *sts.Client
	account string
	run     string // of this run: names end with it
}

func main() {
	log.SetFlags(0)
	endpoint, err := url.Parse(os.Getenv("AWS_ENDPOINT_URL"))
	if err != nil || endpoint.Host == "" {
		log.Fatal("AWS_ENDPOINT_URL must name the server")
	}
	cfg := aws.Config{
		Region:       "us-east-1",
		Credentials:  credentials.NewStaticCredentialsProvider(os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"), ""),
		BaseEndpoint: aws.String(endpoint.String()),
		HTTPClient:   &http.Client{Transport: &http.Transport{DialContext: loopback(endpoint.Port())}},
	}
	p := &provider{ctx: context.Background(), s3: s3.NewFromConfig(cfg, func(o *s3.Options) { o.UsePathStyle = true }), iam: iam.NewFromConfig(cfg), sts: sts.NewFromConfig(cfg), run: fmt.Sprint(os.Getpid())}
	p.control = s3control.NewFromConfig(cfg, func(o *s3control.Options) { o.BaseEndpoint = aws.String("http://localhost:" + endpoint.Port()) })

	who, err := p.sts.GetCallerIdentity(p.ctx, &sts.GetCallerIdentityInput{}) // as the provider begins
	must("sts:GetCallerIdentity", err)
	p.account = *who.Account
	for _, test := range []func(){p.buckets, p.publicAccess, p.users, p.policies, p.roles} {
		test()
	}
	fmt.Println("terraform's requests are answered as it expects")
}

// loopback dials the server whatever a host is called: S3 Control's clients put the account before it, and not every
// machine knows all names below localhost.
func loopback(port string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", port))
	}
}

// must ends the program for an error where the provider fails.
func must(what string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", what, err)
	}
}

func check(what string, ok bool, got ...any) {
	if !ok {
		log.Fatalf("%s: %v", what, fmt.Sprint(got...))
	}
}

// refused ends the program unless an error has one of the codes that the provider takes for "there is none".
func refused(what string, err error, codes ...string) {
	var e smithy.APIError
	if errors.As(err, &e) {
		for _, code := range codes {
			if e.ErrorCode() == code {
				return
			}
		}
	}
	log.Fatalf("%s: %v, want %s", what, err, strings.Join(codes, " or "))
}
