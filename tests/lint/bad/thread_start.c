error = pthread_create(&thread, NULL, run, NULL);
