# Runs the demo on PostgreSQL with two workers. It generates a fake token and ignores your .env.
#
#   docker compose -f demo/compose.yml up --build     then open http://127.0.0.1:8000

name: codemojex-demo

x-program: &program
  image: codemojex-demo
  pull_policy: never # built by the `migrate` service
  init: true
  entrypoint: [python, -m, demo.guess_queue]
  working_dir: /var/tmp # contains the .env file with the generated token
  volumes: ["token:/var/tmp"]
  environment:
    CODEMOJEX_TELEGRAM_API: http://demo:8081
    CODEMOJEX_CALLS_PER_SECOND: 0
    CODEMOJEX_LISTEN: 0.0.0.0:8080
    CODEMOJEX_LOG_LEVEL: warning
    REDIS_URL: redis://valkey:6379/0
    DATABASE_URL: postgresql://codemojex:demo@postgres:5432/codemojex
  depends_on:
    migrate: {condition: service_completed_successfully}
    valkey: {condition: service_healthy}

services:
  demo:
    <<: *program
    entrypoint: [python, -m, demo, --compose]
    ports: ["127.0.0.1:8000:8000"]

  bot:
    <<: *program
    command: [bot]
    ports: ["127.0.0.1:8001:8080"] # the console

  worker:
    <<: *program
    command: [worker]
    scale: 2

  migrate:
    <<: *program
    build: {context: .., dockerfile: deploy/Dockerfile}
    entrypoint: [sh, -ec]
    command:
      - |
        test -s .env || python -c "import secrets; print('TELEGRAM_TOKEN=4242:' + secrets.token_urlsafe(26))" > .env
        codemojex migrate
    depends_on:
      postgres: {condition: service_healthy}

  valkey:
    image: valkey/valkey:9.1.5
    command: [valkey-server, --appendonly, "yes", --appendfsync, always, --save, "",
              --loglevel, warning]
    tmpfs: [/data]
    healthcheck: {test: [CMD, valkey-cli, -e, ping], interval: 1s, retries: 60}

  postgres:
    image: postgres:18.6
    environment: {POSTGRES_USER: codemojex, POSTGRES_DB: codemojex, POSTGRES_PASSWORD: demo}
    tmpfs: [/var/lib/postgresql]
    attach: false
    healthcheck: {test: [CMD, pg_isready, --host, 127.0.0.1], interval: 1s, retries: 60}

volumes:
  token:
