// Connections, and the TLS and authentication settings for --tls.

package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"regexp"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"launch"
)

// The name and the password of the only user. Callers.java and callers.py repeat it.
const rootUser = "root"

// createKeys creates one certificate for all servers and a key pair that signs tokens.
func (c *cluster) createKeys() error {
	return errors.Join(c.EnableTLS(c.root),
		launch.Run("openssl", "genrsa", "-out", c.Path("jwt.key"), "2048"),
		launch.Run("openssl", "rsa", "-in", c.Path("jwt.key"), "-pubout", "-out", c.Path("jwt.pub")))
}

// tokenFlag selects JSON Web Tokens, because etcd's simple tokens do not survive a restart.
func (c *cluster) tokenFlag() string {
	return fmt.Sprintf("--auth-token=jwt,sign-method=RS256,pub-key=%s,priv-key=%s,ttl=%s",
		c.Path("jwt.pub"), c.Path("jwt.key"), c.tokenTTL)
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
	sign := exec.Command("openssl", "dgst", "-sha256", "-sign", c.Path("jwt.key"))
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
		transport = credentials.NewTLS(c.TLS)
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
