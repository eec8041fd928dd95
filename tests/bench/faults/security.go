// Connections, and the TLS and authentication settings for --tls.

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

// The name and the password of the only user. Callers.java and callers.py repeat it.
const rootUser = "root"

// createKeys creates one certificate for all servers and a key pair that signs tokens.
func (c *cluster) createKeys() error {
	if err := errors.Join(
		runCommand(filepath.Join(c.root, "deploy/local/certificates.sh"), c.dir, "server"),
		runCommand("openssl", "genrsa", "-out", c.path("jwt.key"), "2048"),
		runCommand("openssl", "rsa", "-in", c.path("jwt.key"), "-pubout", "-out", c.path("jwt.pub")),
	); err != nil {
		return err
	}
	ca, err := os.ReadFile(c.caFile())
	c.tlsConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	c.tlsConfig.RootCAs.AppendCertsFromPEM(ca)
	return err
}

// caFile returns the path of the CA certificate, or an empty string without --tls.
func (c *cluster) caFile() string {
	if !c.tls {
		return ""
	}
	return c.path("ca.crt")
}

func (c *cluster) url(address string) string {
	if c.tls {
		return "https://" + address
	}
	return "http://" + address
}

func (c *cluster) certificateFlags() []string {
	return []string{"--cert-file=" + c.path("server.crt"), "--key-file=" + c.path("server.key")}
}

// tokenFlag selects JSON Web Tokens, because etcd's simple tokens do not survive a restart.
func (c *cluster) tokenFlag() string {
	return fmt.Sprintf("--auth-token=jwt,sign-method=RS256,pub-key=%s,priv-key=%s,ttl=%s",
		c.path("jwt.pub"), c.path("jwt.key"), c.tokenTTL)
}

func (c *cluster) enableAuthentication() error {
	auth := pb.NewAuthClient(c.leader.conn)
	_, userErr := invoke(auth.UserAdd, &pb.AuthUserAddRequest{Name: rootUser, Password: rootUser})
	_, roleErr := invoke(auth.UserGrantRole,
		&pb.AuthUserGrantRoleRequest{User: rootUser, Role: "root"})
	_, enableErr := invoke(auth.AuthEnable, &pb.AuthEnableRequest{})
	response, err := invoke(auth.Authenticate,
		&pb.AuthenticateRequest{Name: rootUser, Password: rootUser})
	if err = errors.Join(userErr, roleErr, enableErr, err); err == nil {
		c.token, err = c.extendToken(response.Token)
	}
	return err
}

// extendToken returns a copy of the token that is valid for a day. The fault injector and the
// streams use this copy, because they never log in again.
func (c *cluster) extendToken(token string) (string, error) {
	encoding := base64.RawURLEncoding
	parts := strings.Split(token, ".")
	claims, err := encoding.DecodeString(parts[1])
	if err != nil {
		return "", err
	}
	expiry := fmt.Appendf(nil, `"exp":%d`, time.Now().Add(24*time.Hour).Unix())
	claims = regexp.MustCompile(`"exp":\d+`).ReplaceAll(claims, expiry)
	content := parts[0] + "." + encoding.EncodeToString(claims)
	sign := exec.Command("openssl", "dgst", "-sha256", "-sign", c.path("jwt.key"))
	sign.Stdin = strings.NewReader(content)
	signature, err := sign.Output()
	return content + "." + encoding.EncodeToString(signature), err
}

// bearerToken attaches the token to each call once authentication is enabled.
type bearerToken struct{ token *string }

func (bearerToken) RequireTransportSecurity() bool { return false }

func (t bearerToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if *t.token == "" {
		return nil, nil
	}
	return map[string]string{"token": *t.token}, nil
}

// dial returns a plain gRPC connection, which stays open until the cluster is closed.
func (c *cluster) dial(address string) (*grpc.ClientConn, error) {
	transport := insecure.NewCredentials()
	if c.tls {
		transport = credentials.NewTLS(c.tlsConfig)
	}
	conn, err := grpc.NewClient(address,
		grpc.WithTransportCredentials(transport),
		grpc.WithPerRPCCredentials(bearerToken{&c.token}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: pollInterval, MaxDelay: pollInterval},
			MinConnectTimeout: 5 * time.Second,
		}))
	if err == nil {
		c.conns = append(c.conns, conn)
	}
	return conn, err
}
