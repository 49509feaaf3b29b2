package main

import (
	"context"
	"log"
	"os"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
)

// Waker wakes the relay after a commit. Copy this file, and set OUTBOX_WAKE_QUEUE_URL. The zero value is ready to use.
type Waker struct {
	mutex   sync.Mutex
	last    chan struct{} // Closed when the latest wake is done.
	waiting bool          // The latest wake has not started yet.
	sentAt  time.Time
	client  *sqs.Client
}

// Wake returns at once and never fails. Calls during a send share one more wake after it.
func (w *Waker) Wake() {
	queueURL := os.Getenv("OUTBOX_WAKE_QUEUE_URL")
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if queueURL == "" || w.waiting {
		return
	}
	previous, done := w.last, make(chan struct{})
	w.last, w.waiting = done, true
	go func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		time.Sleep(50*time.Millisecond - time.Since(w.sentAt)) // At most twenty wakes a second.
		w.sentAt = time.Now()
		w.mutex.Lock()
		w.waiting = false
		w.mutex.Unlock()
		if err := w.send(queueURL); err != nil { // The relay's timer sends the message instead.
			log.Printf("could not wake the relay: %v", err)
		}
	}()
}

// Flush waits for pending wakes. Call it before the program exits, or before a Lambda handler returns.
func (w *Waker) Flush() {
	w.mutex.Lock()
	last := w.last
	w.mutex.Unlock()
	if last != nil {
		<-last
	}
}

func (w *Waker) send(queueURL string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if w.client == nil {
		settings, err := config.LoadDefaultConfig(ctx, config.WithRetryMaxAttempts(2))
		if err != nil {
			return err
		}
		w.client = sqs.NewFromConfig(settings)
	}
	_, err := w.client.SendMessage(ctx, &sqs.SendMessageInput{QueueUrl: &queueURL, MessageBody: aws.String("wake")})
	return err
}
