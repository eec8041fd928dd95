// This program runs a Kubernetes API server that stores its data in Synod, and sends a typical
// workload to that server. See ../../support/clients.h for the arguments.
//
//	kubernetes ENDPOINT CA_FILE [STOP_FILE]
//
// The server is apiextensions-apiserver. It has the same storage layer, watch cache and compactor
// as kube-apiserver, but lacks the built-in resource types.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	. "clients/script"

	extensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	"k8s.io/apiextensions-apiserver/test/integration/fixtures"
	"k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
)

const (
	objects  = 1000
	pageSize = 150
	writers  = 4
)

type logger struct{}

func (logger) Logf(string, ...any)                 {}
func (logger) Errorf(format string, values ...any) { log.Printf(format, values...) }
func (logger) Fatalf(format string, values ...any) { log.Panicf(format, values...) }

// resource is a client for the custom resource that this program defines.
type resource struct {
	dynamic.ResourceInterface
	kind schema.GroupVersionKind
}

func defineResource(definitions clientset.Interface, client dynamic.Interface) resource {
	definition := fixtures.NewNoxuV1CustomResourceDefinition(extensions.ClusterScoped)
	spec := Must(fixtures.CreateNewV1CustomResourceDefinition(definition, definitions, client)).Spec
	version := schema.GroupVersion{Group: spec.Group, Version: spec.Versions[0].Name}
	return resource{client.Resource(version.WithResource(spec.Names.Plural)),
		version.WithKind(spec.Names.Kind)}
}

func runWriters(work func(writer int)) {
	var all sync.WaitGroup
	for writer := range writers {
		all.Go(func() { work(writer) })
	}
	all.Wait()
}

func objectName(number int) string { return fmt.Sprintf("object-%04d", number) }

func (r resource) createAll(ctx context.Context) {
	runWriters(func(writer int) {
		for number := writer; number < objects; number += writers {
			object := &unstructured.Unstructured{Object: map[string]any{"count": int64(0)}}
			object.SetGroupVersionKind(r.kind)
			object.SetName(objectName(number))
			Must(r.Create(ctx, object, meta.CreateOptions{}))
		}
	})
}

// listInPages lists all objects with pagination and returns the resource version that all pages
// share.
func (r resource) listInPages(ctx context.Context) (version string) {
	Retry(ctx, func() error {
		options := meta.ListOptions{Limit: pageSize}
		for seen := 0; seen < objects; {
			page, err := r.List(ctx, options)
			if err != nil {
				return err
			}
			if seen == 0 {
				version = page.GetResourceVersion()
			}
			Expect(page.GetResourceVersion(), version)
			Expect(len(page.Items), min(pageSize, objects-seen))
			for _, object := range page.Items {
				Expect(object.GetName(), objectName(seen))
				seen++
			}
			options.Continue = page.GetContinue()
		}
		Expect(options.Continue, "")
		return nil
	})
	return
}

// incrementConcurrently has each writer increment the counter in the first object. Each writer also
// records the round number in the object, so that a retry does not increment the counter twice.
func (r resource) incrementConcurrently(ctx context.Context, round int64) {
	runWriters(func(writer int) {
		roundField := fmt.Sprint("writer", writer)
		Retry(ctx, func() error {
			object, err := r.Get(ctx, objectName(0), meta.GetOptions{})
			if err != nil || object.Object[roundField] == round {
				return err
			}
			object.Object[roundField] = round
			object.Object["count"] = object.Object["count"].(int64) + 1
			_, err = r.Update(ctx, object, meta.UpdateOptions{})
			return err
		})
	})
}

// verifyWatch checks that a watch delivers this round's counter values exactly once and in order,
// followed by a bookmark.
func (r resource) verifyWatch(ctx context.Context, version string, round int64) {
	timeoutSeconds := int64(4) // The server sends a bookmark about two seconds before the timeout.
	Retry(ctx, func() error {
		count := (round - 1) * writers
		watcher, err := r.Watch(ctx, meta.ListOptions{
			ResourceVersion: version, AllowWatchBookmarks: true, TimeoutSeconds: &timeoutSeconds})
		if err != nil {
			return err
		}
		defer watcher.Stop()
		// The server sends a bookmark only after it has seen a newer resource version. Calling List makes
		// the server ask etcd for a progress notification, which carries a newer version.
		if _, err = r.List(ctx, meta.ListOptions{Limit: 1}); err != nil {
			return err
		}
		for event := range watcher.ResultChan() {
			if event.Type == watch.Error {
				if err = errors.FromObject(event.Object); !errors.IsResourceExpired(err) {
					return err
				}
				// An injected fault broke the API server's watch on etcd, and the server started a new one.
				Expect(round > 1, true)
				return nil
			}
			object := event.Object.(*unstructured.Unstructured)
			if event.Type != watch.Bookmark {
				count++
				Expect(object.Object["count"], count)
			} else if count == round*writers {
				return nil
			}
		}
		return fmt.Errorf("the watch ended at count %d", count)
	})
}

func (r resource) awaitCompaction(ctx context.Context, version string) {
	Retry(ctx, func() error {
		_, err := r.List(ctx, meta.ListOptions{
			ResourceVersion: version, ResourceVersionMatch: meta.ResourceVersionMatchExact, Limit: 1})
		if errors.IsResourceExpired(err) {
			return nil
		}
		return fmt.Errorf("version %s is not compacted: %v", version, err)
	})
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	os.Setenv("KUBE_INTEGRATION_ETCD_URL", Endpoint())
	stop, definitions, client, err := fixtures.StartDefaultServerWithClients(logger{},
		"--etcd-cafile="+CAFile(), "--etcd-compaction-interval=2s")
	Expect(err, nil)
	defer stop()
	resources := defineResource(definitions, client)
	resources.createAll(ctx)
	firstVersion := resources.listInPages(ctx)
	var round int64
	Rounds(func() {
		round++
		version := resources.listInPages(ctx)
		var watchers sync.WaitGroup
		watchers.Go(func() { resources.verifyWatch(ctx, version, round) })
		resources.incrementConcurrently(ctx, round)
		watchers.Wait()
	})
	Expect(Must(resources.Get(ctx, objectName(0), meta.GetOptions{})).Object["count"], round*writers)
	resources.awaitCompaction(ctx, firstVersion)
}
